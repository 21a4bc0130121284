//go:build integration

package client

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

func TestWaitersOnAThousandKeysStayWithinTheBudget(t *testing.T) {
	for name, x := range map[string]struct {
		call   string
		server func([]string) any
	}{
		"full slots":                {"Lease", slotServer(0)},
		"slots without a quorum":    {"Lease", always(noQuorum)},
		"turns in a failover":       {"Wait", always(lostShard)},
		"turns under the mode open": {"Wait", failOpen},
	} {
		bubble(t, Options{Retry: 5 * time.Second}, x.server, func(t *testing.T, f *fake, c *Client) {
			isolatePooledTimers(t)
			watchLosses(t)
			var callers sync.WaitGroup
			for i := range 1000 {
				callers.Go(func() { waitCalls[x.call](t.Context(), c, fmt.Sprint(i), 10*time.Second) })
			}
			time.Sleep(time.Second)
			for second := range 7 {
				f.took()
				time.Sleep(time.Second)
				if sent := len(f.took()); sent >= 1000 {
					t.Errorf("%s: sent %d commands in second %d", name, sent, second+2)
				}
			}
			callers.Wait()
			f.set(false, always(1))
			if n := c.pollers.count.Load(); n != 0 {
				t.Errorf("%s: %d pollers are left", name, n)
			}
		})
	}
}

func TestRetriesKeepAnOverloadedServerUseful(t *testing.T) {
	bubbleWithRetries(t, Options{Mode: Policy}, nil, func(t *testing.T, f *fake, c *Client) {
		const capacity, seconds = 600, 6
		f.set(false, withCapacity(capacity, always(spentBucket)))
		var all sync.WaitGroup
		for range 3 * capacity * seconds {
			all.Go(func() {
				if r, err := throttle(t, c); r.Allowed || (err != nil && err != errOverloaded) {
					t.Errorf("%+v, %v", r, err)
				}
			})
			time.Sleep(time.Second / capacity / 3)
		}
		all.Wait()
		if s := c.Stats(); s.Refused < capacity*seconds || s.Unknown > s.Refused/20 {
			t.Errorf("%+v", s)
		}
		time.Sleep(time.Hour) // the server ends its work
	})
}
