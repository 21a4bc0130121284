package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestFlushSendsQueuedCostsAtOnce(t *testing.T) {
	l := watchLosses(t)
	bubble(t, Options{OnUnsettled: l.add}, inTurn(allowedRow, noQuorum), func(t *testing.T, f *fake, c *Client) {
		if err := c.Flush(t.Context()); err != nil {
			t.Errorf("with an empty queue: %v", err)
		}
		mustSettle(t, mustReserve(t, c, "k"), 7)

		began := time.Now()
		err := c.Flush(t.Context())
		if took := time.Since(began); !errors.Is(err, ErrUnavailable) || took != 10*time.Second {
			t.Errorf("in the outage: %v after %v", err, took)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := c.Flush(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("with an ended context: %v", err)
		}

		synctest.Wait()
		f.set(false, always(1))
		f.took()
		began = time.Now()
		err = c.Flush(t.Context())
		if took, sent := time.Since(began), f.took(); err != nil || took >= minBackoff || len(sent) != 1 {
			t.Errorf("after the outage: %v after %v, and sent %q", err, took, sent)
		}
		if lost := l.take(); lost != "" {
			t.Errorf("gave up %s", lost)
		}
	})
}

func TestFlushDoesNotWaitForLaterCosts(t *testing.T) {
	watchLosses(t)
	bubble(t, Options{}, always(allowedRow), func(t *testing.T, f *fake, c *Client) {
		early, late := mustReserve(t, c, "early"), mustReserve(t, c, "late")
		f.set(false, always(noQuorum))
		mustSettle(t, early, 7)
		flushed := make(chan error)
		go func() { flushed <- c.Flush(t.Context()) }()
		synctest.Wait()
		mustSettle(t, late, 7)
		f.set(false, func(args []string) any {
			if args[1] == "p:late" {
				return noQuorum
			}
			return 1
		})
		if err := <-flushed; err != nil || c.queue.countSettlements() != 1 {
			t.Errorf("%v, with %d costs queued", err, c.queue.countSettlements())
		}
	})
}
