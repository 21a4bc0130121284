package client

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/client/internal/admit"
)

const requireWarning = "WARN msg=\"stint: starting without stint"

func TestRequire(t *testing.T) {
	modes := map[string]any{"login": "closed", "down": noQuorum, "full": full, "typo": failure("ERR unknown policy 'typo'"),
		"forbidden": failure("NOPERM no"), "password": wrongPassword, "redis": failure("ERR unknown command 'CHECK'")}
	for policies, want := range map[string]error{
		"": nil, "down": nil, "full": nil, "down full": nil, "down typo": ErrUnknownPolicy,
		"forbidden": ErrNoPermission, "check-only": ErrNoPermission, "password": ErrNoPermission, "redis": ErrUnsupported,
	} {
		log := watchLosses(t)
		bubbleWithDefaults(t, Options{Mode: Policy}, withModes(modes), func(t *testing.T, f *fake, c *Client) {
			err := c.Require(t.Context(), strings.Fields(policies+" login@pro")...)
			if !errors.Is(err, want) || errors.Is(err, ErrUnavailable) {
				t.Errorf("%s: %v", policies, err)
			}
			wantWarnings := 0
			if policies != "" && want == nil {
				wantWarnings = 1
			}
			if n := log.countLogged(requireWarning); n != wantWarnings {
				t.Errorf("%s: %d warnings, want %d", policies, n, wantWarnings)
			}
			// A misspelt policy does not take a closed one down with it.
			f.set(false, always(modes["typo"]))
			limits := []admit.Limit{{Policy: "typo", Key: "k", Cost: 1}, {Policy: "login", Key: "k", Cost: 1}}
			alone, _, _, _ := admitLimits(t.Context(), c, limits[:1])
			both, _, _, _ := admitLimits(t.Context(), c, limits)
			if !alone.Allowed || both.Allowed {
				t.Errorf("%s: %+v and %+v", policies, alone, both)
			}
		})
	}
}

func TestRequireTriesTheOtherNodes(t *testing.T) {
	dropPackets := func(ctx context.Context, _, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, &net.OpError{Op: "dial", Err: ctx.Err()}
	}
	up := withModes(map[string]any{"login": "closed", "api": "open"})
	for fault, answer := range map[string]func([]string) any{"frozen": always(silence{}), "closing": always(hangUp{}), "unreachable": nil} {
		for failing, wantWarnings := range map[int]int{1: 0, 2: 0, 3: 1} {
			log := watchLosses(t)
			answers := append(slices.Repeat([]func([]string) any{answer}, failing), up, up)[:3]
			bubbleWithNodes(t, Options{Mode: Policy, Retry: -1}, answers, func(t *testing.T, nodes []*fake, c *Client) {
				for i := 0; i < failing && answer == nil; i++ {
					nodes[i].network = dropPackets
				}
				began := time.Now()
				err := c.Require(t.Context(), "api", "login")
				learned := c.resolveMode(Policy, "login") == Closed
				if n := log.countLogged(requireWarning); n != wantWarnings {
					t.Errorf("%d nodes are %s: %d warnings, want %d", failing, fault, n, wantWarnings)
				}
				if err != nil || learned != (wantWarnings == 0) || time.Since(began) > time.Duration(failing)*time.Second {
					t.Errorf("%d nodes are %s: %v after %v", failing, fault, err, time.Since(began))
				}
			})
		}
	}
}

func TestRequireLearnsTheModesAfterAnOutage(t *testing.T) {
	bubbleWithRetries(t, Options{Mode: Policy}, always(noQuorum), func(t *testing.T, f *fake, c *Client) {
		if err := c.Require(t.Context(), "login"); err != nil {
			t.Fatal(err)
		}
		f.set(false, withModes(map[string]any{"login": "closed"}))
		time.Sleep(2 * refetchPause)
		if !failsClosed(c, "login") {
			t.Error("the mode is not learned once the server is back")
		}
	})
}

func TestRequireIsInterruptedInAnOutage(t *testing.T) {
	for fault, answer := range map[string]any{"no quorum": noQuorum, "frozen": silence{}} {
		for end, want := range map[string]error{"deadline": nil, "cancel": context.Canceled, "Close": errCheckAfterClose} {
			log := watchLosses(t)
			bubbleWithRetries(t, Options{}, always(answer), func(t *testing.T, _ *fake, c *Client) {
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				defer cancel()
				switch end {
				case "cancel":
					time.AfterFunc(1500*time.Millisecond, cancel)
				case "Close":
					time.AfterFunc(1500*time.Millisecond, func() { _ = c.Close() })
				}
				err := c.Require(ctx, "api")
				warned := log.countLogged(requireWarning) > 0
				if !errors.Is(err, want) || errors.Is(err, ErrUnavailable) || warned != (want == nil) {
					t.Errorf("%s, %s: Require returns %v, and has warned: %v", fault, end, err, warned)
				}
			})
		}
	}
}
