package client

import (
	"context"
	"errors"
	"net"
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
		c, err := newClient(Options{Addrs: []string{"a:1", "b:1"}, Retry: -1}, func(ctx context.Context, network, addr string) (net.Conn, error) {
			return nodes[addr].dial(ctx, network, addr)
		})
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
