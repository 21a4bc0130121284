package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/client/internal/conn"
)

// What the queue bills on real nodes is tested in cmd/stint/e2e/cluster.

var allowedRow = limitRow(1, "ok")[1:]

// losses collects what OnUnsettled gets, and the log.
type losses struct {
	mu      sync.Mutex
	records []Unsettled
	log     bytes.Buffer
}

const (
	queueWarning = "final costs are queued until the server is available"
	lossMessage  = "a cost is not settled"
)

func (l *losses) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.log.Write(line)
}

func (l *losses) countLogged(text string) int {
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.log.String(), text)
}

func watchLosses(t *testing.T) *losses {
	l, before := new(losses), slog.Default()
	slog.SetDefault(slog.New(slog.NewTextHandler(l, nil)))
	t.Cleanup(func() { slog.SetDefault(before) })
	return l
}

func (l *losses) add(u Unsettled) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records, u)
}

// take returns the records since the last call, each as key, cost and reason.
func (l *losses) take() string {
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	var lines []string
	for _, u := range l.records {
		line := fmt.Sprint(u.Key, " ", u.Cost, " ", u.Reason)
		if u.MaybeApplied {
			line += " maybe"
		}
		lines = append(lines, line)
	}
	l.records = nil
	return strings.Join(lines, "; ")
}

func mustReserve(t *testing.T, c *Client, key string, options ...Option) *Reservation {
	t.Helper()
	r, err := c.Reserve(t.Context(), []Request{For("p", key, Cost(500))}, options...)
	if err != nil || !r.Allowed {
		t.Fatalf("Reserve = %+v, %v", r, err)
	}
	return r
}

func mustSettle(t *testing.T, r *Reservation, cost int64) {
	t.Helper()
	if err := r.Settle(t.Context(), cost); err != nil {
		t.Fatalf("Settle = %v", err)
	}
}

func TestACostIsSentUntilItsReceiptExpires(t *testing.T) {
	for _, outage := range []any{hangUp{}, noQuorum, lostReply, full, failure("LOADING wait"), failure("WRONGPASS no")} {
		l := watchLosses(t)
		bubble(t, Options{OnUnsettled: l.add}, always(allowedRow), func(t *testing.T, f *fake, c *Client) {
			short, long := mustReserve(t, c, "short", TTL(15*time.Second)), mustReserve(t, c, "long", ID("a"), TTL(20*time.Second))
			f.set(false, always(outage))
			began := time.Now()
			mustSettle(t, short, 1)
			mustSettle(t, long, 2)
			if time.Since(began) > 0 || c.Stats().Queued != 2 {
				t.Errorf("%v: Settle took %v, and left %+v", outage, time.Since(began), c.Stats())
			}
			time.Sleep(19 * time.Second)
			if got := l.take(); strings.TrimSuffix(got, " maybe") != "p:short 1 expired" {
				t.Errorf("%v: given up: %s", outage, got)
			}
			if n := len(f.took()); n > 200 {
				t.Errorf("%v: %d commands, so there is no backoff", outage, n)
			}
			c.queue.mu.Lock()
			want := []string{"SETTLE p:short " + c.queue.notices["p"].id + " 499", "SETTLE p:long a 2"}
			c.queue.mu.Unlock()
			f.set(false, always(1))
			time.Sleep(time.Minute)
			if sent, s := f.took(), c.Stats(); !slices.Equal(sent, want) || s.Queued != 0 || s.Stranded != 1 {
				t.Errorf("%v: sent %q, %+v", outage, sent, s)
			}
		})
	}
}

func TestWhatTheQueueGivesUp(t *testing.T) {
	for name, x := range map[string]struct {
		outage, then any
		want         string
	}{
		"no receipt":    {noQuorum, 0, "p:k\n 7 unknown"},
		"a lost reply":  {hangUp{}, 0, "p:k\n 7 unknown maybe"},
		"no permission": {noQuorum, failure("NOPERM no"), "p:k\n 7 rejected"},
		"another cost":  {noQuorum, failure(conflicts[2]), "p:k\n 7 rejected"},
	} {
		l := watchLosses(t)
		bubble(t, Options{OnUnsettled: l.add}, inTurn(allowedRow, x.outage, x.then), func(t *testing.T, _ *fake, c *Client) {
			mustSettle(t, mustReserve(t, c, "k\n", ID("a")), 7)
			got, log := l.take(), l.log.String()
			if got != x.want || l.countLogged(lossMessage) != 1 || !strings.Contains(log, `key="p:k\n" id=a cost=7 reason=`) {
				t.Errorf("%s: given up: %s; the log is %s", name, got, log)
			}
		})
	}
}

func TestAnErrorThatNoRetryCuresReachesTheCallerAndIsReportedOnce(t *testing.T) {
	l := watchLosses(t)
	bubble(t, Options{OnUnsettled: l.add}, inTurn(allowedRow, failure("NOPERM no")), func(t *testing.T, _ *fake, c *Client) {
		r := mustReserve(t, c, "k")
		for range 2 {
			if err := r.Settle(t.Context(), 7); !errors.Is(err, ErrNoPermission) {
				t.Errorf("Settle = %v", err)
			}
		}
		if got := l.take(); got != "p:k 7 rejected" || c.Stats().Queued != 0 {
			t.Errorf("given up: %s, %+v", got, c.Stats())
		}
	})
}

func TestALeaseThatHasEndedIsNoLoss(t *testing.T) {
	l := watchLosses(t)
	bubble(t, Options{OnUnsettled: l.add}, inTurn(leaseGrant, noQuorum, 0), func(t *testing.T, _ *fake, c *Client) {
		mustSettle(t, mustReserve(t, c, "k"), 1)
		if got := l.take(); got != "" || c.Stats().Queued != 0 {
			t.Errorf("given up: %s, %+v", got, c.Stats())
		}
	})
}

// The receipt of the first attempt lives for 30 s, and that of a resend for 10 minutes.
func TestACancellationThatFindsNoReceiptIsALossOnlyIfOneMayHaveExpired(t *testing.T) {
	for outage, want := range map[time.Duration]string{20 * time.Second: "", 40 * time.Second: "p:k 0 expired maybe"} {
		l := watchLosses(t)
		bubble(t, Options{Retry: time.Second, OnUnsettled: l.add}, always(lostReply), func(t *testing.T, f *fake, c *Client) {
			_, _ = c.Limit(t.Context(), "p", "k", TTL(30*time.Second))
			time.Sleep(outage)
			if c.Stats().Queued != 1 {
				t.Errorf("after %v: %+v", outage, c.Stats())
			}
			f.set(false, always(allowedRow))
			time.Sleep(time.Second)
			if got := l.take(); got != want || c.Stats().Queued != 0 {
				t.Errorf("after %v: given up: %s, %+v", outage, got, c.Stats())
			}
		})
	}
}

func TestALeaseThatCannotBeReleasedIsOnlyLogged(t *testing.T) {
	for name, answer := range map[string]func([]string) any{
		"granted":             inTurn(leaseGrant, noQuorum),
		"revealed by a claim": inTurn(lostReply, failure("ERR option FORCE does not apply"), noQuorum),
	} {
		l := watchLosses(t)
		bubble(t, Options{Mode: Open, OnUnsettled: l.add}, answer, func(t *testing.T, _ *fake, c *Client) {
			mustSettle(t, mustReserve(t, c, "k"), 1)
			_ = c.Close()
			if got := l.take(); got != "" || l.countLogged("\n") != 1 || l.countLogged(`a lease could not be released, and is left to expire" policy=p id=`) != 1 {
				t.Errorf("%s: given up: %s; the log is %s", name, got, &l.log)
			}
		})
	}
}

func TestAnAcquireThatCannotBeCancelledIsOnlyLogged(t *testing.T) {
	l := watchLosses(t)
	bubble(t, Options{Retry: time.Second, OnUnsettled: l.add}, inTurn(lostReply, noQuorum), func(t *testing.T, _ *fake, c *Client) {
		_, _ = c.Acquire(t.Context(), "k", 1, time.Minute)
		_ = c.Close()
		if got := l.take(); got != "" || l.countLogged("a lease could not be released") != 1 {
			t.Errorf("given up: %s; the log is %s", got, &l.log)
		}
	})
}

func TestARecordSaysWhatIsOnTheBill(t *testing.T) {
	claimed := allowedRow
	for name, x := range map[string]struct {
		replies []any // the last repeats
		option  Option
		cost    int64
		want    string // empty if the bill is right
		charged int64
	}{
		"an estimate":              {[]any{allowedRow, noQuorum}, Cost(500), 7, "p:k 7 closed", 500},
		"a part of it":             {[]any{limitRow(300, "ok")[1:], noQuorum}, AtMost(), 500, "p:k 500 closed", 300},
		"the right estimate":       {[]any{allowedRow, hangUp{}}, Cost(500), 500, "", 0},
		"a cancelled estimate":     {[]any{allowedRow, noQuorum}, Cost(500), 0, "p:k 0 closed", 500},
		"settled by someone else":  {[]any{allowedRow, noQuorum, failure(conflicts[2])}, Cost(500), 500, "p:k 500 rejected", -1},
		"failed open":              {[]any{noQuorum}, Cost(500), 500, "p:k 500 closed", 0},
		"a lost reply":             {[]any{lostReply, noQuorum}, Cost(500), 500, "p:k 500 closed", -1},
		"a lost reply, cancelled":  {[]any{lostReply, noQuorum}, Cost(500), 0, "p:k 0 closed maybe", -1},
		"a claim finds no receipt": {[]any{lostReply, claimed, noQuorum}, Cost(500), 7, "p:k 7 closed", 0},
		"a claim finds one":        {[]any{lostReply, failure(conflicts[0]), noQuorum}, Cost(500), 0, "p:k 0 closed", 500},
	} {
		l := watchLosses(t)
		bubble(t, Options{Mode: Open, OnUnsettled: l.add}, inTurn(x.replies...), func(t *testing.T, _ *fake, c *Client) {
			began := time.Now()
			r, _ := c.Reserve(t.Context(), []Request{For("p", "k", Cost(500), x.option)})
			time.Sleep(time.Second)
			mustSettle(t, r, x.cost)
			_ = c.Close()
			records := l.records
			if got := l.take(); got != x.want || l.countLogged(lossMessage) != len(records) {
				t.Errorf("%s: given up: %s; the log is %s", name, got, &l.log)
			}
			logged := fmt.Sprintf("charged=%d reserved_at=%s", x.charged, began.Format("2006-01-02T15:04:05.000"))
			for _, u := range records {
				if u.Charged != x.charged || !u.ReservedAt.Equal(began) || l.countLogged(logged) != 1 {
					t.Errorf("%s: %+v; the log is %s", name, u, &l.log)
				}
			}
		})
	}
}

func TestTheRecordOfACancelledCheck(t *testing.T) {
	l := watchLosses(t)
	bubble(t, Options{Retry: time.Second, OnUnsettled: l.add}, inTurn(lostReply, noQuorum), func(t *testing.T, _ *fake, c *Client) {
		began := time.Now()
		_, _ = c.Limit(t.Context(), "p", "k")
		_ = c.Close()
		if u := l.records; len(u) != 1 || u[0].Charged != -1 || !u[0].ReservedAt.Equal(began) || !u[0].MaybeApplied {
			t.Errorf("given up: %+v", u)
		}
	})
}

func TestTheQueueWarnsWhenItComesIntoUse(t *testing.T) {
	l := watchLosses(t)
	bubble(t, Options{}, nil, func(t *testing.T, f *fake, c *Client) {
		healthy := byCommand(map[string]any{"LIMIT": allowedRow, "SETTLE": 1})
		for i, x := range []struct {
			outage time.Duration
			want   int
		}{{time.Second, 1}, {2 * warningInterval, 2}, {time.Second, 3}, {time.Second, 3}} {
			f.set(false, healthy)
			first, second := mustReserve(t, c, "k"), mustReserve(t, c, "k")
			f.set(false, always(noQuorum))
			mustSettle(t, first, 7)
			time.Sleep(x.outage)
			mustSettle(t, second, 7)
			f.set(false, healthy)
			time.Sleep(time.Second)
			if got := l.countLogged(queueWarning); got != x.want {
				t.Errorf("outage %d: %d warnings, want %d", i, got, x.want)
			}
			if i == 1 {
				time.Sleep(warningInterval)
			}
		}
	})
}

func TestAFullQueueGivesUpTheFewestUnits(t *testing.T) {
	for _, outage := range []any{noQuorum, silence{}} { // in the second, the victims are being sent
		l := watchLosses(t)
		bubble(t, Options{Mode: Open, MaxUnsettled: 2, OnUnsettled: l.add}, always(allowedRow), func(t *testing.T, f *fake, c *Client) {
			a, b, d, e := mustReserve(t, c, "a"), mustReserve(t, c, "b"), mustReserve(t, c, "d"), mustReserve(t, c, "e")
			f.set(false, always(noQuorum))
			open := mustReserve(t, c, "open")
			f.set(false, always(outage))
			for _, x := range []struct {
				r    *Reservation
				cost int64
				want string
			}{
				{a, 400, ""}, {b, 510, ""}, {open, 100, "p:b 510 queue_full"}, {d, 499, "p:d 499 queue_full"}, {e, 0, "p:a 400 queue_full"},
			} {
				mustSettle(t, x.r, x.cost)
				time.Sleep(batchTimeout)
				if got := l.take(); strings.TrimSuffix(got, " maybe") != x.want || c.Stats().Queued > 2 {
					t.Errorf("%v: given up: %q, want %q", outage, got, x.want)
				}
			}
		})
	}
}

func TestALostShardHoldsUpNeitherOtherKeysNorGoroutines(t *testing.T) {
	watchLosses(t)
	answer := func(args []string) any {
		if args[1] == "up" {
			return 1
		}
		return lostShard
	}
	bubble(t, Options{FlushTimeout: time.Millisecond}, answer, func(t *testing.T, f *fake, c *Client) {
		before, later := runtime.NumGoroutine(), time.Now().Add(time.Hour)
		for _, key := range append(slices.Repeat([]string{"down"}, 3*maxBatchSize), "up") {
			c.cancelInBackground(settlementSet{id: "a", expiry: expiryBounds{later, later}, settlements: []settlement{{name: key, state: stateMaybeCharged}}})
		}
		time.Sleep(time.Second)
		if more := runtime.NumGoroutine() - before; !slices.Contains(f.took(), "SETTLE up a 0") || c.Stats().Queued != 3*maxBatchSize || more > 4*maxBatchSize/conn.PipelineSize {
			t.Errorf("%d more goroutines, %+v", more, c.Stats())
		}
	})
}

func TestCloseFlushesTheQueue(t *testing.T) {
	for name, x := range map[string]struct {
		outage      any
		lasts, took time.Duration
		want        string
	}{
		"the server returns": {noQuorum, 3 * time.Second, 3 * time.Second, ""},
		"it stays down":      {noQuorum, time.Hour, 9 * time.Second, "p:k 7 closed"},
		"it hangs":           {silence{}, time.Hour, 9 * time.Second, "p:k 7 closed maybe"},
	} {
		l := watchLosses(t)
		slowly := func(u Unsettled) {
			time.Sleep(time.Millisecond)
			l.add(u)
		}
		bubble(t, Options{OnUnsettled: slowly}, always(allowedRow), func(t *testing.T, f *fake, c *Client) {
			r, tooLate := mustReserve(t, c, "k"), mustReserve(t, c, "late")
			f.set(false, always(x.outage))
			mustSettle(t, r, 7)
			defer time.AfterFunc(x.lasts, func() { f.set(false, always(1)) }).Stop()
			began := time.Now()
			_ = c.Close()
			if took, got := time.Since(began), l.take(); took < x.took || took > x.took+maxBatchBackoff || got != x.want {
				t.Errorf("%s: Close took %v, and gave up: %s", name, took, got)
			}
			err := tooLate.Settle(t.Context(), 8)
			time.Sleep(time.Second)
			if got := l.take(); !errors.Is(err, ErrUnavailable) || got != "p:late 8 closed" {
				t.Errorf("%s: after Close: %v, and gave up: %s", name, err, got)
			}
		})
	}
}

func TestCloseTakesNoLongerThanFlushTimeout(t *testing.T) {
	watchLosses(t)
	for name, callback := range map[string]func(Unsettled){"no callback": nil, "one that blocks": func(Unsettled) { time.Sleep(time.Minute) }} {
		bubble(t, Options{OnUnsettled: callback}, inTurn(allowedRow, noQuorum), func(t *testing.T, _ *fake, c *Client) {
			mustSettle(t, mustReserve(t, c, "k"), 7)
			began := time.Now()
			_ = c.Close()
			if took := time.Since(began); took != 10*time.Second {
				t.Errorf("%s: Close took %v", name, took)
			}
			time.Sleep(time.Minute)
		})
	}
}

func TestACallbackThatPanicsOrBlocksStopsNothing(t *testing.T) {
	l := watchLosses(t)
	var c *Client
	callback := func(u Unsettled) {
		l.add(u)
		switch u.Key {
		case "p:panics":
			panic("a bug")
		case "p:blocks":
			_ = c.Close() // which waits for this very call
		}
	}
	bubble(t, Options{OnUnsettled: callback}, always(allowedRow), func(t *testing.T, f *fake, client *Client) {
		c = client
		all := []*Reservation{mustReserve(t, c, "panics"), mustReserve(t, c, "blocks"), mustReserve(t, c, "last"), mustReserve(t, c, "fine")}
		f.set(false, always(noQuorum))
		for _, r := range all {
			mustSettle(t, r, 7)
		}
		for i, key := range []string{"p:panics", "p:blocks", "p:last", "p:fine"} { // the queue's own order varies
			f.set(false, func(args []string) any {
				if slices.Contains(args, key) {
					return []int{0, 0, 0, 1}[i]
				}
				return noQuorum
			})
			time.Sleep(time.Second)
		}
		if got, s := l.take(), c.Stats(); got != "p:panics 7 unknown; p:blocks 7 unknown" || s.Queued != 0 || s.Stranded != 3 {
			t.Errorf("given up: %s, %+v", got, s)
		}
		time.Sleep(time.Minute)
		if got := l.take(); got != "p:last 7 unknown" {
			t.Errorf("after Close: %s", got)
		}
	})
}

// One node has no quorum and denies by its failure mode. The next may have charged the request, and its reply is lost.
func TestADenialByAFailureModeIsCancelledIfAnotherNodeMayHaveCharged(t *testing.T) {
	watchLosses(t)
	synctest.Test(t, func(t *testing.T) {
		nodes := map[string]*fake{
			"cut:1":    newFake(t, always([]any{"CLUSTERDOWN no leader", limitRow(0, "closed")[1:]})),
			"leader:1": newFake(t, inTurn(hangUp{}, failure(conflicts[0]), 1)),
		}
		c, err := New(Options{Addrs: []string{"cut:1", "leader:1"}, Retry: -1, Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			return nodes[addr].dial(ctx, network, addr)
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		r, err := c.Reserve(t.Context(), []Request{For("p", "k", Cost(500))})
		time.Sleep(time.Second)
		if sent := nodes["leader:1"].took(); err != nil || r.Reason != "closed" || !slices.Contains(sent, "SETTLE p:k "+r.ID+" 0") {
			t.Errorf("Reserve = %+v, %v, and sent %q", r, err, sent)
		}
	})
}
