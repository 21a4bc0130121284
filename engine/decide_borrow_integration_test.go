//go:build integration && !race

package engine

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// drawOnLoans draws a command on keys that may have loans. It returns its reply as text.
func drawOnLoans(t *testing.T, rng *rand.Rand) func(*Tx) string {
	key, n, mode := fmt.Append(nil, "api:", rng.IntN(3)), rng.Int64N(60), limit.Mode(rng.IntN(4))
	q := Borrowing{ID: fmt.Append(nil, rng.IntN(14)), Want: n, TTL: rng.Int64N(3) * 200 * loanMs,
		LoanTotals: LoanTotals{Used: rng.Int64N(3) * rng.Int64N(40), Back: rng.Int64N(2) * rng.Int64N(20), Refused: rng.Int64N(2) * rng.Int64N(9)}}
	spec := []string{
		"500 100/s", "500 100/s BAN 20 1s 300ms", "200 50/s BAN 20 1s 300ms SCALE 60", "500 100/s BORROW no", "500 100/s SHADOW",
		"fixed-window 100 1s BAN 2 1s 300ms", "sliding-log 100 1s BAN 2 1s 300ms", "900 7/s BORROW 50ms",
	}[rng.IntN(8)]
	rule, what := []policy.Rule{policy.Open, policy.Block}[rng.IntN(2)], rng.IntN(100)
	return func(tx *Tx) string {
		p := tx.Policy([]byte("api"))
		switch {
		case p == nil || what < 3:
			return fmt.Sprint(tx.SetPolicy(lendingPolicy(t, spec)))
		case what < 55:
			return fmt.Sprint(tx.Borrow(p, key, &q))
		case what < 80:
			return fmt.Sprint(tx.Limit(p, key, n, mode, nil))
		case what < 85:
			all := []Request{{Policy: p, Key: key, Cost: n}, {Policy: p, Key: []byte("api:all"), Cost: 1}}
			at, err := tx.LimitAll(all)
			return fmt.Sprint(at, err, all[0].Decision)
		case what < 89:
			return fmt.Sprint(tx.Refund(key, n, limit.Taken{}))
		case what < 92:
			return fmt.Sprint(tx.Owe(p, key, n))
		case what < 94:
			return fmt.Sprint(tx.SetOverride(p, key, Override{Rule: rule, Until: tx.Now() + 100*loanMs}))
		case what < 95:
			return fmt.Sprint(tx.Delete(key))
		}
		i, _ := tx.Inspect(key)
		return fmt.Sprint(i, tx.Loans(key, 100))
	}
}

// contents lists the keys, without bans that are over: only some paths keep those.
func contents(t *testing.T, ks *Keyspace) string {
	var lines []string
	chunk, _ := freeze(t, ks).Append(nil, math.MaxInt)
	_ = VisitChunk(chunk, func(c *Change) error {
		if c.Op != OpPut {
			return nil
		}
		if c.Value.Ban <= ks.Latest() {
			c.Value.Ban = 0
		}
		lines = append(lines, fmt.Sprintf("%d %s %x\n", c.DB, c.Key, limit.AppendValue(nil, &c.Value)))
		return nil
	})
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// A key changes its kind when its first loan begins and its last one ends, with or without a ban. Every way to write
// and copy the state must follow.
func TestLoansAreTheSameOnEveryPath(t *testing.T) {
	lent := 0
	for seed := range uint64(20) {
		rng, now := rand.New(rand.NewPCG(seed, 7)), int64(1e18)
		fresh := func() *Keyspace { return newKeyspace(t, Options{Shards: 2, Track: true}) }
		direct, journal, atomic, leader, replica, file := fresh(), fresh(), fresh(), fresh(), fresh(), fresh()
		direct.SetJournal(replayer{t, journal})
		direct.TrackPatches()
		o, isolated := leader.NewOverlay(), atomic.NewOverlay()
		for batch := range 200 {
			now += rng.Int64N(60 * loanMs)
			plain, held := direct.Begin(now), o.Begin(now)
			for range 1 + rng.IntN(5) {
				undone, do := drawOnLoans(t, rng), drawOnLoans(t, rng)
				held.Savepoint(func() bool { undone(held); return false })
				want, alone := do(plain), ""
				atomic.Atomic(isolated, now, func(tx *Tx) bool { alone = do(tx); return true })
				if got := do(held); got != want || alone != want {
					t.Fatalf("seed %d, batch %d: %s on an overlay, %s in Atomic, want %s", seed, batch, got, alone, want)
				}
			}
			lent += len(plain.Loans([]byte("api:0"), 1))
			plain.End()
			effects := o.Append(nil)
			if len(effects) > o.Size() {
				t.Fatalf("%d bytes of effects, but Size is %d", len(effects), o.Size())
			}
			if err := leader.Apply(now, effects); err != nil || replica.Apply(now, effects) != nil {
				t.Fatalf("seed %d, batch %d: %v", seed, batch, err)
			}
			o.AddCounts()
			if batch%10 > 0 {
				continue
			}
			replica.Sweep(1000)
			if chunk, _ := direct.Cut().Append(nil, math.MaxInt); file.Load(chunk) != nil {
				t.Fatalf("seed %d, batch %d: the checkpoint cannot be loaded", seed, batch)
			}
			snapshot, _ := freeze(t, replica).Append(nil, math.MaxInt)
			copied := restore(t, now, [][]byte{snapshot})
			direct.Advance(now)
			for name, ks := range map[string]*Keyspace{"journal": journal, "atomic": atomic, "leader": leader, "replica": replica, "file": file, "copy": copied} {
				ks.Advance(now)
				if contents(t, ks) != contents(t, direct) {
					t.Fatalf("seed %d, batch %d: the %s has\n%s, want\n%s", seed, batch, name, contents(t, ks), contents(t, direct))
				}
			}
		}
		if got, want := fmt.Sprint(leader.PolicyStats()), fmt.Sprint(direct.PolicyStats()); got != want {
			t.Fatalf("seed %d: the leader has counted %s, want %s", seed, got, want)
		}
	}
	if lent < 1000 {
		t.Errorf("only %d batches ended with a loan", lent)
	}
}
