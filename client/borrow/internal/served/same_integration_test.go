//go:build integration

package served

import (
	"testing"
	"time"

	. "github.com/stint-dev/stint/client/borrow"
)

// load sends requests as the client does, and returns how many pass. b may be nil.
func load(w *world, b *Borrower, k Key, perSecond int, length time.Duration) (passed int) {
	for end := time.Now().Add(length); time.Now().Before(end); {
		<-time.After(time.Second / time.Duration(perSecond))
		r := Request{Key: k, Cost: 1}
		if b != nil && b.Take(&r) {
			passed += int(r.Allowed)
		} else if w.limit(&r) {
			passed++
		}
	}
	return passed
}

func TestAboutAsMuchPassesAsWithoutLoans(t *testing.T) {
	for name, c := range map[string]struct {
		policy string
		run    func(w *world, b *Borrower) (passed int)
	}{
		"after a ban": {"1000 1000/s BAN 20 1s 3s", func(w *world, b *Borrower) int {
			load(w, b, hot, 5000, time.Second)
			if w.inspect("api:k").BanMs == 0 {
				w.t.Error("no ban")
			}
			load(w, b, hot, 500, 4*time.Second)
			return load(w, b, hot, 500, 5*time.Second)
		}},
		"after a block": {"1000 1000/s BAN 20 1s 1h", func(w *world, b *Borrower) int {
			load(w, b, hot, 500, time.Second)
			w.must("OVERRIDE SET api k BLOCK")
			load(w, b, hot, 500, time.Second)
			w.must("OVERRIDE DEL api k BLOCK")
			return load(w, b, hot, 500, 5*time.Second)
		}},
		"after DEL of a banned key": {"1000 1000/s BAN 20 1s 1h", func(w *world, b *Borrower) int {
			load(w, b, hot, 5000, time.Second)
			load(w, b, hot, 500, time.Second)
			w.must("DEL api:k")
			return load(w, b, hot, 500, 5*time.Second)
		}},
		"with a horizon above the fill time": {"1000 1000/s BORROW 1m", func(w *world, b *Borrower) int {
			load(w, b, hot, 2000, 3*time.Second)
			return load(w, b, hot, 2000, 15*time.Second)
		}},
		"after a burst, with a long horizon": {"100 10/s BORROW 1m", func(w *world, b *Borrower) int {
			load(w, b, hot, 300, 2*time.Second)
			return load(w, b, hot, 5, 12*time.Second)
		}},
		"beside a network with a higher limit": {"200 200/s", func(w *world, b *Borrower) (passed int) {
			w.must("OVERRIDE SET api 10.0.0.0/8 20000 20000/s")
			for range 100 {
				load(w, b, Key{Policy: "api", Key: "k", From: "10.0.0.1"}, 4000, 20*time.Millisecond)
				if w.limit(&Request{Key: Key{Policy: "api", Key: "k", From: "198.51.100.1"}, Cost: 1}) {
					passed++
				}
			}
			return passed
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var without, with int
			alone(t, func(w *world, _ *Borrower) { without = c.run(w, nil) }, "POLICY SET api "+c.policy)
			alone(t, func(w *world, b *Borrower) { with = c.run(w, b) }, "POLICY SET api "+c.policy)
			if without == 0 || with < without*9/10 {
				t.Errorf("%d pass with loans, %d without", with, without)
			}
		})
	}
}
