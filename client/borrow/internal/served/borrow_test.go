package served

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/stint-dev/stint/client/borrow"
	"github.com/stint-dev/stint/engine/policy"
)

const (
	api     = "POLICY SET api 10000 10000/s"
	horizon = 100 * time.Millisecond // of api
	trip    = time.Millisecond

	pipelineTimeout = time.Second      // of the borrower's commands
	nextProbe       = 11 * time.Second // by then, a borrower that got no loan has asked again
	forgotten       = 5 * time.Second  // by then, a borrower has dropped an idle key
)

var hot = Key{Policy: "api", Key: "k"}

// alone runs a test with one borrower.
func alone(t *testing.T, test func(w *world, b *Borrower), setup ...string) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, setup...)
		test(w, w.fleet(1)[0])
	})
}

// ask makes a request each millisecond, and returns the last one and whether it was decided locally.
func ask(b *Borrower, k Key, length time.Duration) (r Request, local bool) {
	for range length / time.Millisecond {
		<-time.After(time.Millisecond)
		r = Request{Key: k, Cost: 1}
		local = b.Take(&r)
	}
	return r, local
}

func warm(t *testing.T, b *Borrower, k Key) {
	t.Helper()
	if r, local := ask(b, k, time.Second); !local || r.Allowed != 1 || r.Limit != 10_000 || r.Remaining < 9000 || r.ResetMs < 1 {
		t.Fatalf("a hot key: %+v, local %v", r, local)
	}
}

func TestChangesArriveWithinAHorizon(t *testing.T) {
	for _, c := range []struct {
		change, undo string
		local        bool
		reason       policy.Reason
	}{
		{"OVERRIDE SET api k BLOCK", "OVERRIDE DEL api k BLOCK", true, policy.ReasonBlocked},
		{"OVERRIDE SET api k OPEN", "OVERRIDE DEL api k", false, 0},
		{"OVERRIDE SET api k 50 50/s", "OVERRIDE DEL api k", false, 0},
		{"LIMIT api k 50000 FORCE", "DEL api:k", true, policy.ReasonQuota},
		{"POLICY SET api 10000 1/h SCALE 1 BORROW 100ms", api, true, policy.ReasonReduced},
		{api + " SHADOW", api, false, 0},
		{api + " BORROW no", api, false, 0},
		{"POLICY SET api fixed-window 1 1h", api, false, 0},
		{"POLICY DEL api", api, false, 0},
	} {
		t.Run(c.change, func(t *testing.T) {
			alone(t, func(w *world, b *Borrower) {
				warm(t, b, hot)
				w.must(c.change)
				r, local := ask(b, hot, horizon+2*trip)
				if local != c.local || (local && (r.Allowed != 0 || r.WaitMs == 0)) || b.Stats().Tokens != 0 {
					t.Fatalf("%+v, local %v, %+v", r, local, b.Stats())
				}
				r, _ = ask(b, hot, 2*horizon)
				if r.Reason != c.reason && c.local {
					t.Errorf("the reason is %v", r.Reason)
				}
				w.must(c.undo)
				ask(b, hot, nextProbe)
				warm(t, b, hot)
			}, api)
		})
	}
}

func TestLocalRefusalsLeadToABan(t *testing.T) {
	alone(t, func(w *world, b *Borrower) {
		if r, local := ask(b, hot, time.Second); !local || r.Reason != policy.ReasonBanned || r.WaitMs < 3_000_000 {
			t.Errorf("%+v, local %v", r, local)
		}
	}, "POLICY SET api 100 1/s BAN 300 1h 1h BORROW 100ms")
}

func TestALoanOutlastsAnOutageByItsTTLAndNoLonger(t *testing.T) {
	alone(t, func(w *world, b *Borrower) {
		warm(t, b, hot)
		w.set(func() { w.down, w.oneWay = true, pipelineTimeout }) // as if the process were paused
		if _, local := ask(b, hot, trip); !local {
			t.Error("a valid loan is not used")
		}
		<-time.After(3*horizon + 4*trip)
		if i, s := w.inspect("api:k"), b.Stats(); i.Lent != 0 || s.Tokens == 0 {
			t.Fatalf("the server has %+v, the borrower %+v", i, s)
		}
		if _, local := ask(b, hot, trip); local {
			t.Error("a token is used that the server has written off")
		}
		ask(b, hot, time.Second)
		w.set(func() { w.down, w.oneWay = false, trip/2 })
		<-time.After(2 * pipelineTimeout)
		warm(t, b, hot)
	}, api)
}

func TestAForgottenLoanIsReplaced(t *testing.T) {
	alone(t, func(w *world, b *Borrower) {
		warm(t, b, hot)
		w.must("DEL api:k")
		ask(b, hot, horizon+3*trip)
		if i, s := w.inspect("api:k"), b.Stats(); i.Loans != 1 || s.Tokens == 0 || s.Tokens > i.Lent {
			t.Errorf("the server has %+v, the borrower %+v", i, s)
		}
	}, api)
}

func TestEveryTokenIsAccountedForAtTheEnd(t *testing.T) {
	for name, end := range map[string]func(*world, *Borrower){
		"Close":   func(_ *world, b *Borrower) { b.Close() },
		"silence": func(*world, *Borrower) { <-time.After(4 * horizon) },
	} {
		t.Run(name, func(t *testing.T) {
			alone(t, func(w *world, b *Borrower) {
				warm(t, b, hot)
				end(w, b)
				s, c := b.Stats(), w.stats("api")
				if s.Keys+s.Tokens != 0 || c.Allowed != s.Allowed || c.Spent != s.Allowed || c.Lent != c.Spent+c.Returned || c.Borrows != s.Commands {
					t.Errorf("the server has counted %+v, the borrower %+v", c, s)
				}
				<-time.After(forgotten)
				if _, local := ask(b, hot, trip); local || b.Stats() != s {
					t.Errorf("the key is not forgotten: %+v", b.Stats())
				}
			}, api)
		})
	}
}

func TestCloseEndsInTimeWhenTheServerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, hangs := newWorld(t, 1, api), new(atomic.Bool)
		b := New(func(ctx context.Context, commands [][]string) []any {
			if !hangs.Load() {
				return w.send(ctx, commands)
			}
			<-ctx.Done()
			return nil
		})
		warm(t, b, hot)
		hangs.Store(true)
		<-time.After(horizon)
		began := time.Now()
		b.Close()
		if _, local := ask(b, hot, time.Second); local || time.Since(began) > 3*time.Second {
			t.Errorf("local %v, after %v", local, time.Since(began))
		}
	})
}

func TestAServerThatCannotLendIsRarelyAsked(t *testing.T) {
	for _, reply := range []any{
		Refusal("ERR unknown command 'BORROW'"), "OK", []any{}, []any{int64(1), int64(0), int64(0), int64(0), int64(0), "ok", int64(9)},
		[]any{int64(9), int64(9), int64(0), int64(0), int64(0), "ok", "soon"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := New(func(context.Context, [][]string) []any { return []any{reply} })
			defer b.Close()
			ask(b, hot, 15*time.Second)
			if s := b.Stats(); s != (Stats{Commands: 2}) {
				t.Errorf("after %v: %+v", reply, s)
			}
		})
	}
}

func TestASlowServerStillLends(t *testing.T) {
	alone(t, func(w *world, b *Borrower) {
		w.oneWay = 2 * horizon
		ask(b, hot, 10*time.Second)
		before := b.Stats().Allowed
		ask(b, hot, 10*time.Second)
		if c, local := w.stats("api"), b.Stats().Allowed-before; local < 9500 || c.Lost > 0 {
			t.Errorf("%d of 10,000 were local: %+v", local, c)
		}
	}, api)
}

func askAll(b *Borrower, length time.Duration, keys func(i int) []Request) (all []Request, local bool) {
	for i := range int(length / time.Millisecond) {
		<-time.After(time.Millisecond)
		all = keys(i)
		local = b.TakeAll(all)
	}
	return all, local
}

func TestTakeAllIsAllOrNothing(t *testing.T) {
	alone(t, func(w *world, b *Borrower) {
		three := func(int) []Request {
			return []Request{{Key: hot, Cost: 2}, {Key: Key{Policy: "small", Key: "k"}, Cost: 1}, {Key: hot, Cost: 1}}
		}
		if all, local := askAll(b, 300*time.Millisecond, three); !local || all[0].Allowed+all[1].Allowed+all[2].Allowed != 3 {
			t.Fatalf("%+v, local %v", all, local)
		}
		if all, local := askAll(b, 2*time.Second, three); !local || all[0].Allowed != 1 || all[1].Reason != policy.ReasonQuota {
			t.Fatalf("%+v, local %v", all, local)
		}
		b.Close()
		s, c := b.Stats(), w.stats("api")
		small := w.stats("small")
		if s.Allowed != 1000 || c.Units != 3000 || small.Units != 1000 || c.Refused != 0 || small.Refused != s.Refused {
			t.Errorf("the server has counted %+v and %+v, the borrower %+v", c, small, s)
		}
	}, api, "POLICY SET small 1000 1/h BORROW 100ms")
}

func TestNothingIsBorrowedBesideALimitThatCannotBe(t *testing.T) {
	for name, other := range map[string]func(i int) Key{
		"cold keys": func(i int) Key { return Key{Policy: "api", Key: fmt.Sprint(i)} },
		"warm keys": func(i int) Key { return Key{Policy: "api", Key: fmt.Sprint(i % 100)} },
		"a window":  func(int) Key { return Key{Policy: "fixed-window:100000:1s", Key: "k"} },
	} {
		t.Run(name, func(t *testing.T) {
			alone(t, func(w *world, b *Borrower) {
				askAll(b, 5*time.Second, func(i int) []Request { return []Request{{Key: hot, Cost: 1}, {Key: other(i), Cost: 1}} })
				if c := w.stats("api"); c.Lent != 0 {
					t.Errorf("%+v", c)
				}
			}, api)
		})
	}
}

func TestAddressesShareALoanUntilOneHasAnOverride(t *testing.T) {
	alone(t, func(w *world, b *Borrower) {
		from := func(address string) Key { return Key{Policy: "api", Key: "k", From: address} }
		warm(t, b, from("192.0.2.1"))
		if _, local := ask(b, from("192.0.2.2"), trip); !local {
			t.Error("another address does not share the loan")
		}
		w.must("OVERRIDE SET api 192.0.2.2 BLOCK")
		if r, local := ask(b, from("192.0.2.2"), horizon+2*trip); local && r.Allowed > 0 {
			t.Error("a blocked address is allowed")
		}
		warm(t, b, from("192.0.2.1"))
		if r, local := ask(b, from("192.0.2.2"), time.Second); !local || r.Reason != policy.ReasonBlocked || r.WaitMs != -1 {
			t.Errorf("%+v, local %v", r, local)
		}
	}, api)
}

func TestConcurrentRequestsSpendEachTokenOnce(t *testing.T) {
	alone(t, func(w *world, b *Borrower) {
		var allowed atomic.Int64
		done := make(chan bool)
		for g := range 8 {
			go func() {
				defer func() { done <- true }()
				for i := range 2000 {
					all := []Request{{Key: hot, Cost: 1}, {Key: Key{Policy: "api", Key: "other"}, Cost: 1}}
					all[0], all[g%2] = all[g%2], all[0]
					if b.TakeAll(all) && all[0].Allowed+all[1].Allowed == 2 {
						allowed.Add(1)
					}
					runtime.Gosched()
					if i%10 == 0 {
						<-time.After(10 * time.Millisecond)
					}
				}
			}()
		}
		for range 8 {
			<-done
		}
		b.Close()
		if allowed.Load() != 5000 || w.inspect("api:k").Used != 5000 {
			t.Errorf("%d were allowed: %+v", allowed.Load(), w.inspect("api:k"))
		}
	}, "POLICY SET api 5000 1/h BORROW 100ms")
}
