package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestAnotherNodeIsAsked for a call that one has not applied, and for all later ones.
func TestAnotherNodeIsAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := map[string]*fake{
			"a:1": newFake(t, always(failure("CLUSTERDOWN no leader"))), "b:1": newFake(t, always(yes)),
		}
		c, err := New(Options{Addrs: []string{"a:1", "b:1"}, Retry: -1, Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			return nodes[addr].dial(ctx, network, addr)
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for range 3 {
			if r, err := throttle(t, c); err != nil || !r.Allowed {
				t.Errorf("got %+v, %v", r, err)
			}
		}
		if a, b := len(nodes["a:1"].took()), len(nodes["b:1"].took()); a != 1 || b != 3 {
			t.Errorf("%d and %d calls were sent", a, b)
		}
		nodes["a:1"].set(false, always(yes))
		nodes["b:1"].set(false, always(failure("INDETERMINATE outcome unknown")))
		time.Sleep(nodeCooldown + 1)
		if _, err := throttle(t, c); !errors.Is(err, ErrUnavailable) || len(nodes["a:1"].took()) > 0 {
			t.Errorf("a call that may have been applied was repeated: %v", err)
		}
	})
}

// byFailureMode is the reply of a node without a quorum to a client with several addresses.
func byFailureMode(outage failure, reply []any) func([]string) any {
	return always([]any{string(outage), reply})
}

func TestASlowElectionPassesNoSpentKey(t *testing.T) {
	open := byFailureMode(noQuorum, limitRow(1, "open")[1:])
	bubbleWithNodes(t, printed, []func([]string) any{open, open}, func(t *testing.T, nodes []*fake, c *Client) {
		time.AfterFunc(4*time.Second, func() { nodes[1].set(false, always(limitRow(0, "quota")[1:])) })
		if _, reason := timeCheck(t, c, "k"); reason != "quota" {
			t.Errorf("a spent key gets the reason %s", reason)
		}
	})
}

func TestANodesFailureModeAppliesAfterTheRetries(t *testing.T) {
	for _, outage := range []failure{noQuorum, lostShard} {
		local := byFailureMode(outage, limitRow(1, "local")[1:])
		bubbleWithNodes(t, Options{}, []func([]string) any{local, local}, func(t *testing.T, nodes []*fake, c *Client) {
			if took, reason := timeCheck(t, c, "k"); reason != "local" || took < 4*time.Second || took > 5*time.Second {
				t.Errorf("%s: the reason is %s after %v", outage, reason, took)
			}
			for _, node := range nodes {
				if sent := node.took(); strings.Count(strings.Join(sent, ";"), "LIMIT p k 1") != 1 {
					t.Errorf("%s: the retries have used a node's local share: %q", outage, sent)
				}
			}
			time.Sleep(maxBackoff)
			if took, reason := timeCheck(t, c, "k"); reason != "local" || took > 0 {
				t.Errorf("%s: later, the reason is %s after %v", outage, reason, took)
			}
		})
	}
}

func TestANodesFailureModeOutranksLaterFailures(t *testing.T) {
	closed := byFailureMode(noQuorum, limitRow(0, "closed")[1:])
	for fault, answer := range lastingFaults {
		bubbleWithNodes(t, Options{Mode: Open}, []func([]string) any{closed, closed}, func(t *testing.T, nodes []*fake, c *Client) {
			time.AfterFunc(time.Second, func() {
				nodes[0].set(false, answer)
				nodes[1].set(false, answer)
			})
			if _, reason := timeCheck(t, c, "k"); reason != "closed" {
				t.Errorf("%s: the reason is %s", fault, reason)
			}
		})
	}
}
