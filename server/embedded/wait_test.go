package embedded

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func waitForTurn(ctx context.Context, c *client.Client, longest time.Duration) (client.Result, error) {
	return client.Wait(ctx, longest, func(ctx context.Context) (client.Result, error) { return c.Limit(ctx, "paced", "k") })
}

func TestWaitSleepsForALeakyBucketsDelay(t *testing.T) {
	withLeaseClients(t, func(t *testing.T, s *Server, c *client.Client) {
		wantReplies(t, s, "POLICY SET paced leaky-bucket 20 4/s", "OK")
		began := time.Now()
		for range 9 {
			if r, err := waitForTurn(t.Context(), c, time.Minute); err != nil || !r.Allowed || r.Delay != 0 {
				t.Fatalf("got %+v, %v", r, err)
			}
		}
		if took := time.Since(began).Round(100 * time.Millisecond); took != 2*time.Second {
			t.Errorf("nine turns took %v", took)
		}
	})
}

func TestADelayBeyondTheWaitIsDeniedAtOnceAndNotCharged(t *testing.T) {
	withLeaseClients(t, func(t *testing.T, s *Server, c *client.Client) {
		wantReplies(t, s, "POLICY SET paced leaky-bucket 20 1/m", "OK")
		first, _ := c.Limit(t.Context(), "paced", "k")
		began := time.Now()
		r, err := waitForTurn(t.Context(), c, 59*time.Second)
		after, _ := c.Limit(t.Context(), "paced", "k", client.Cost(0))
		if err != nil || r.Allowed || time.Since(began) > 0 || after.Remaining != first.Remaining {
			t.Errorf("got %+v, %v after %v, and %d units remain", r, err, time.Since(began), after.Remaining)
		}

		// A retry does help against the caller's own, shorter bound.
		r, err = client.Wait(t.Context(), time.Hour, func(ctx context.Context) (client.Result, error) {
			return c.Limit(ctx, "paced", "k", client.MaxWait(time.Second))
		})
		if err != nil || !r.Allowed {
			t.Errorf("with MaxWait: got %+v, %v", r, err)
		}
	})
}

func TestAWaitThatEndsDuringTheDelayLeavesNoCharge(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		s := start(t, Config{})
		c := clientOf(t, client.Options{Dial: s.Dial})
		wantReplies(t, s, "POLICY SET paced leaky-bucket 20 1/m", "OK")
		wantReplies(t, s, "POLICY SET jobs concurrency 1 1h", "OK")
		_, _ = c.Limit(t.Context(), "paced", "k")
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		r, err := client.Wait(ctx, 0, func(ctx context.Context) (client.Result, error) {
			all, _, err := c.LimitAll(ctx, client.For("paced", "k"), client.For("jobs", "k"))
			return all, err
		})
		synctest.Wait()
		next, _ := c.Limit(t.Context(), "paced", "k", client.Peek())
		if r.Allowed || err != context.Canceled || next.Delay > time.Minute {
			t.Errorf("got %+v, %v; the next turn is in %v", r, err, next.Delay)
		}
		wantNoLeases(t, s, "jobs:k")
	})
}
