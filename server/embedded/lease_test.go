package embedded

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// withLeaseClients runs a test for a client with a connection and for a direct one. Both could decide locally.
func withLeaseClients(t *testing.T, test func(t *testing.T, s *Server, c *client.Client)) {
	for _, name := range []string{"connected", "direct"} {
		t.Run(name, func(t *testing.T) {
			testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
				s := start(t, Config{})
				o := client.Options{Dial: s.Dial, Mode: client.Local, Borrow: true}
				if name == "direct" {
					o = client.Options{Direct: s, Mode: client.Local}
				}
				test(t, s, clientOf(t, o))
			})
		})
	}
}

// jobs records how many jobs run at once, and the order in which they start.
type jobs struct {
	mu            sync.Mutex
	running, peak int
	started       []int
}

func (j *jobs) job(number int, length time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		j.mu.Lock()
		j.running++
		j.peak = max(j.peak, j.running)
		j.started = append(j.started, number)
		j.mu.Unlock()
		select {
		case <-time.After(length):
		case <-ctx.Done():
		}
		j.mu.Lock()
		defer j.mu.Unlock()
		j.running--
		return context.Cause(ctx)
	}
}

func wantNoLeases(t *testing.T, s *Server, counter string) {
	t.Helper()
	synctest.Wait()
	if got := do(t, redisOf(t, s), "EXISTS", counter); got != "0" {
		t.Errorf("%s is left: %s", counter, do(t, redisOf(t, s), "INSPECT", counter))
	}
}

func TestLeaseRunsWaitersInOrderWithinTheLimit(t *testing.T) {
	withLeaseClients(t, func(t *testing.T, s *Server, c *client.Client) {
		wantReplies(t, s, "POLICY SET jobs concurrency 1 3s BAN 1 1m 1h", "OK")
		var j jobs
		var callers sync.WaitGroup
		began := time.Now()
		for i := range 5 {
			callers.Go(func() {
				if err := c.Lease(t.Context(), "jobs@pro", "k", time.Hour, j.job(i, 10*time.Second)); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		callers.Wait()
		idle := time.Since(began) - 50*time.Second
		if j.peak != 1 || !slices.Equal(j.started, []int{0, 1, 2, 3, 4}) || idle > 4*300*time.Millisecond {
			t.Errorf("%d jobs ran at once, in the order %v, and the slot was idle for %v", j.peak, j.started, idle)
		}
		wantNoLeases(t, s, "jobs:k")
	})
}

func TestClientsThatRaceForSlotsAreNotBanned(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		s := start(t, Config{})
		wantReplies(t, s, "POLICY SET jobs concurrency 3 30s BAN 1 1m 1h", "OK")
		var j jobs
		var callers sync.WaitGroup
		for range 8 {
			c := clientOf(t, client.Options{Dial: s.Dial})
			for i := range 10 {
				callers.Go(func() {
					if err := c.Lease(t.Context(), "jobs", "k", time.Minute, j.job(i, 200*time.Millisecond)); err != nil {
						t.Error(err)
					}
				})
			}
		}
		callers.Wait()
		if j.peak != 3 || len(j.started) != 80 {
			t.Errorf("%d jobs ran, %d at once", len(j.started), j.peak)
		}
		wantNoLeases(t, s, "jobs:k")
	})
}

func TestShortJobsDoNotWaitForAPoll(t *testing.T) {
	withLeaseClients(t, func(t *testing.T, s *Server, c *client.Client) {
		wantReplies(t, s, "POLICY SET jobs concurrency 2 30s", "OK")
		var j jobs
		var callers sync.WaitGroup
		for i := range 40 {
			callers.Go(func() {
				if err := c.Lease(t.Context(), "jobs", "k", 600*time.Millisecond, j.job(i, 10*time.Millisecond)); err != nil {
					t.Error(err)
				}
			})
		}
		callers.Wait()
		if j.peak != 2 {
			t.Errorf("%d jobs ran at once", j.peak)
		}
	})
}

func TestWhatLeaseDoesUnderEachPolicy(t *testing.T) {
	const full = "POLICY SET p concurrency 1 1h; LIMIT p k ID other"
	for name, x := range map[string]struct {
		setup string
		wait  time.Duration
		want  error
		after time.Duration
	}{
		"full":             {setup: full, wait: time.Minute, want: client.ErrNoSlot, after: time.Minute},
		"no wait":          {setup: full, want: client.ErrNoSlot},
		"a negative wait":  {setup: full, wait: -time.Second, want: client.ErrNoSlot},
		"a tiny wait":      {setup: full, wait: 1, want: client.ErrNoSlot, after: 1},
		"the longest wait": {setup: "POLICY SET p concurrency 1 5s; LIMIT p k ID other", wait: 1<<63 - 1, after: 5 * time.Second},
		"unknown":          {setup: "PING", wait: time.Minute, want: client.ErrUnknownPolicy},
		"shadow mode":      {setup: "POLICY SET p concurrency 1 1h SHADOW; LIMIT p k ID other", wait: time.Minute},
		"scaled down":      {setup: "POLICY SET p concurrency 1 1h SCALE 1; LIMIT p k ID other", wait: time.Minute, want: client.ErrNoSlot, after: time.Minute},
		"exempt":           {setup: full + "; OVERRIDE SET p k OPEN", wait: time.Minute},
		"blocked for good": {setup: full + "; OVERRIDE SET p k BLOCK", wait: time.Minute, want: client.ErrNoSlot},
		"blocked for 5 s":  {setup: "POLICY SET p concurrency 1 1h; OVERRIDE SET p k BLOCK FOR 5s", wait: time.Minute, after: 5 * time.Second},
		"blocked for 1 h":  {setup: "POLICY SET p concurrency 1 1h; OVERRIDE SET p k BLOCK FOR 1h", wait: time.Minute, want: client.ErrNoSlot},
		"banned for 1 h":   {setup: "POLICY SET p concurrency 1 1s BAN 1 1m 1h; LIMIT p k; LIMIT p k", wait: time.Minute, want: client.ErrNoSlot},
	} {
		t.Run(name, func(t *testing.T) {
			withLeaseClients(t, func(t *testing.T, s *Server, c *client.Client) {
				for command := range strings.SplitSeq(x.setup, "; ") {
					if got := pipelined(t, s, command); strings.Contains(got, "ERR") {
						t.Fatalf("%s: %s", command, got)
					}
				}
				var j jobs
				began := time.Now()
				err := c.Lease(t.Context(), "p", "k", x.wait, j.job(0, 0))
				late := time.Since(began) - x.after
				ran := len(j.started) == 1
				if !errors.Is(err, x.want) || ran != (x.want == nil) || late < 0 || late > min(x.after, 300*time.Millisecond) {
					t.Errorf("got %v, %v late; the work ran: %v", err, late, ran)
				}
			})
		})
	}
}

func TestLeaseChargesNoOtherKindOfPolicy(t *testing.T) {
	withLeaseClients(t, func(t *testing.T, s *Server, c *client.Client) {
		for _, limit := range []string{"token-bucket 5 1/h", "leaky-bucket 5 1/h", "fixed-window 5 1h"} {
			name := strings.Fields(limit)[0][:5]
			wantReplies(t, s, "POLICY SET "+name+" "+limit, "OK")
			err := c.Lease(t.Context(), name, "k", time.Minute, func(context.Context) error { return errors.New("the work ran") })
			after, _ := c.Limit(t.Context(), name, "k", client.Peek())
			if !strings.Contains(fmt.Sprint(err), "not a concurrency policy") || after.Remaining != 5 {
				t.Errorf("%s: got %v, and %d units remain", limit, err, after.Remaining)
			}
		}
	})
}

func TestLeaseReleasesHoweverTheWorkEnds(t *testing.T) {
	withLeaseClients(t, func(t *testing.T, s *Server, c *client.Client) {
		wantReplies(t, s, "POLICY SET jobs concurrency 1 3s", "OK")
		failed := errors.New("failed")
		if err := c.Lease(t.Context(), "jobs", "k", 0, func(context.Context) error { return failed }); err != failed {
			t.Errorf("after an error: %v", err)
		}
		wantNoLeases(t, s, "jobs:k")

		func() {
			defer func() {
				if p := recover(); p != failed {
					t.Errorf("recovered %v", p)
				}
			}()
			_ = c.Lease(t.Context(), "jobs", "k", 0, func(context.Context) error { panic(failed) })
		}()
		wantNoLeases(t, s, "jobs:k")

		var j jobs
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := c.Lease(ctx, "jobs", "k", 0, j.job(0, time.Hour)); err != context.DeadlineExceeded {
			t.Errorf("after the context has ended: %v", err)
		}
		wantNoLeases(t, s, "jobs:k")

		err := c.Lease(t.Context(), "jobs", "k", 0, func(ctx context.Context) error {
			wantReplies(t, s, "DEL jobs:k", "1")
			<-ctx.Done()
			return failed
		})
		if !errors.Is(err, client.ErrLeaseLost) || !errors.Is(err, failed) {
			t.Errorf("after a loss: %v", err)
		}
	})
}

// The new TTL ends before a client's early first renewal, so only the TTL in the reply can keep the lease.
func TestNoThirdJobRunsAfterALoweredTTL(t *testing.T) {
	withLeaseClients(t, func(t *testing.T, s *Server, c *client.Client) {
		do(t, redisOf(t, s), "POLICY", "SET", "jobs", "concurrency", 2, "10m")
		do(t, redisOf(t, s), "LIMIT", "jobs", "k")
		do(t, redisOf(t, s), "POLICY", "SET", "jobs", "concurrency", 2, "600ms")
		limited := httplimit.New(c, "jobs", func(*http.Request) string { return "k" })
		third := limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a third job runs") }))
		second := limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			for range 30 {
				<-time.After(100 * time.Millisecond)
				get(third, "/")
			}
		}))
		if w := get(second, "/"); w.Code != http.StatusOK {
			t.Errorf("the second job got %d %s", w.Code, w.Body)
		}
	})
}

func TestCheckAndHTTPReportTheTTLOfTheirOwnLease(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		s := start(t, Config{})
		r := redisOf(t, s)
		do(t, r, "POLICY", "SET", "jobs", "concurrency", 5, "10m")
		do(t, r, "LIMIT", "jobs", "k")
		do(t, r, "POLICY", "SET", "jobs", "concurrency", 5, "7s")
		if got := do(t, r, "CHECK", "jobs", "k", 1, "ID", "a"); !strings.Contains(got, "[jobs 1 5 3 0 7000 ok a]") {
			t.Errorf("CHECK: %s", got)
		}
		w := slowPost(s.Handler(), "/v1/check", `{"checks": [{"policy": "jobs", "key": "k"}], "id": "b"}`)()
		if !strings.Contains(w.Body.String(), `"reset_ms":7000`) || w.Header().Get("RateLimit") != `"jobs";r=2;t=7` {
			t.Errorf("HTTP: %v %s", w.Header(), w.Body)
		}
	})
}

func TestACheckThatWaitsForASlotIsNotBanned(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		s := start(t, Config{})
		wantReplies(t, s, "POLICY SET jobs concurrency 1 30s BAN 1 1m 1h", "OK")
		r := redisOf(t, s)
		do(t, r, "LIMIT", "jobs", "k")
		if got := do(t, r, "CHECK", "jobs", "k", 1, "ID", "b", "MAXWAIT", "1s"); !strings.Contains(got, "[jobs 0 1 0 30000 30000 quota") {
			t.Error(got)
		}
	})
}

func TestAnHTTPCallerThatWaitsForASlotIsNotBanned(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		s := start(t, Config{})
		wantReplies(t, s, "POLICY SET jobs concurrency 1 30s BAN 1 1m 1h", "OK")
		for _, x := range []struct{ id, maxWait, reason string }{{"a", "1s", "ok"}, {"b", "1s", "quota"}, {"b", "0", "banned"}} {
			body := fmt.Sprintf(`{"checks": [{"policy": "jobs", "key": "k"}], "id": %q, "max_wait": %q}`, x.id, x.maxWait)
			if w := slowPost(s.Handler(), "/v1/check", body)(); !strings.Contains(w.Body.String(), `"reason":"`+x.reason) {
				t.Errorf("%+v: %d %s", x, w.Code, w.Body)
			}
		}
	})
}
