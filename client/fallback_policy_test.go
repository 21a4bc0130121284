package client

import (
	"context"
	"errors"
	"maps"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The failure table in cmd/stint/e2e/conformance tests mode Policy and Require on real nodes.

const wrongPassword = failure("WRONGPASS invalid username-password pair")

// withModes allows every check, and replies to a probe by its policy: with an error, or with a mode.
func withModes(modes map[string]any) func([]string) any {
	return func(args []string) any {
		if args[0] == "LIMIT" && args[1] == "check-only" {
			return failure("NOPERM no")
		}
		if args[0] != "CHECK" {
			return allowedRow
		}
		mode := modes[withoutTier(args[1])]
		if err, ok := mode.(failure); ok {
			return err
		}
		return append(checkReply(200, "", limitRow(1, "ok")), []any{mode})
	}
}

func TestPolicyModeLearnsFromUse(t *testing.T) {
	modes := map[string]any{"open": "open", "error": "error", "closed": "closed", "local": "local", "edited": "open", "lifted": "closed",
		"forbidden": failure("NOPERM no"), "token-bucket:1:1/s": "closed"}
	bubbleWithDefaults(t, Options{Mode: Policy}, nil, func(t *testing.T, f *fake, c *Client) {
		f.set(false, withModes(maps.Clone(modes)))
		for policy := range modes {
			_, _ = c.Limit(t.Context(), policy, "k")
			_, _ = c.Limit(t.Context(), policy, "k")
		}
		time.Sleep(modeRefresh / 2)
		if sent := f.took(); len(sent) != 3*len(modes) {
			t.Errorf("want one probe for each policy: %q", sent)
		}
		modes["edited"] = "closed"
		modes["lifted"] = "error"
		f.set(false, withModes(maps.Clone(modes)))
		time.Sleep(modeRefresh)
		if sent := f.took(); len(sent) != len(modes) {
			t.Errorf("want one probe for each idle policy: %q", sent)
		}
		f.set(true, always(hangUp{}))
		for want, policies := range map[string]string{"open": "open error lifted new", "closed": "closed closed@pro local edited forbidden token-bucket:2:1/s"} {
			for policy := range strings.FieldsSeq(policies) {
				one, err := c.Limit(t.Context(), policy, "k")
				all, _, errAll := c.LimitAll(t.Context(), For("open", "k"), For(policy, "k"))
				if one.Reason != want || all.Reason != want || one.Allowed != (want == "open") || all.Allowed != one.Allowed {
					t.Errorf("%s: %+v, %v and %+v, %v", policy, one, err, all, errAll)
				}
			}
		}
	})
}

func TestWrongPasswordIsLogged(t *testing.T) {
	for _, mode := range []Mode{Open, Local} {
		log := watchLosses(t)
		bubbleWithDefaults(t, Options{Mode: mode}, always(wrongPassword), func(t *testing.T, _ *fake, c *Client) {
			for range 90 {
				if r, err := throttle(t, c); !r.Allowed {
					t.Fatalf("%+v, %v", r, err)
				}
				time.Sleep(time.Second)
			}
			if n := log.countLogged("WRONGPASS"); n != 2 {
				t.Errorf("mode %v has logged %d lines in 90 s", mode, n)
			}
		})
	}
}

// Neither a breaker that an outage has opened nor a node that stays dead hides it.
func TestWrongPasswordAfterAnOutage(t *testing.T) {
	o := Options{Mode: Policy, Addrs: []string{"dead:1", "server:1"}}
	bubbleWithDefaults(t, o, nil, func(t *testing.T, f *fake, c *Client) {
		f.network = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == "dead:1" {
				return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
			}
			return f.dial(ctx, network, addr)
		}
		f.set(true, nil)
		for !c.Stats().Active {
			_, _ = throttle(t, c)
		}
		f.set(false, always(wrongPassword))
		time.Sleep(time.Second)
		synctest.Wait()
		for range 100 {
			if r, err := throttle(t, c); r.Allowed || !errors.Is(err, ErrNoPermission) {
				t.Fatalf("%+v, %v", r, err)
			}
			time.Sleep(50 * time.Millisecond)
		}
	})
}

func TestBeingTurnedAwayIsNoOutage(t *testing.T) {
	for _, reply := range []string{"ERR this port speaks TLS, and the client does not", "DENIED protected mode"} {
		bubbleWithDefaults(t, Options{Mode: Policy}, nil, func(t *testing.T, f *fake, c *Client) {
			f.network = func(context.Context, string, string) (net.Conn, error) {
				ours, theirs := net.Pipe()
				go func() {
					defer theirs.Close()
					_, _ = theirs.Read(make([]byte, 1024))
					_, _ = theirs.Write([]byte("-" + reply + "\r\n"))
				}()
				return slowConn{ours}, nil
			}
			errs := make([]error, 10)
			inOrder(len(errs), func(i int) { _, errs[i] = throttle(t, c) })
			for _, err := range append(errs, c.Require(t.Context(), "api")) {
				if !errors.Is(err, ErrNoPermission) || !strings.Contains(err.Error(), reply) {
					t.Error(err)
				}
			}
		})
	}
}
