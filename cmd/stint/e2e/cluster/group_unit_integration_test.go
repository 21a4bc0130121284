//go:build integration && unix

package cluster

import (
	"math"
	"slices"
	"testing"

	"github.com/anishathalye/porcupine"

	"github.com/stint-dev/stint/server/embedded"
)

func TestTheGroupModelRejectsWhatIsNotAtomic(t *testing.T) {
	// 10 units that come back at 1 a second, 40 in a minute, 20 in leases of a minute.
	g, _ := newGroup("unit", epoch, true, subject{capacity: 10, count: 1, period: 1e9}, 60e9, 60e9)
	b, w, l := g.members[0], g.members[1], g.members[2]
	clock := int64(0)
	// op is one that was called when those before it had returned, and decided so many
	// ms after the epoch.
	op := func(in input, at int64, each ...[5]int64) porcupine.Operation {
		r := result{known: true, stamp: epoch + at*1e6, five: each[0], each: each}
		clock += 2
		return porcupine.Operation{Input: in, Output: r, Call: clock, Return: clock + 1}
	}
	unanswered := func(in input) porcupine.Operation {
		clock += 2
		return porcupine.Operation{Input: in, Output: result{}, Call: clock, Return: math.MaxInt64}
	}
	// during has the first of some return after all others.
	during := func(first porcupine.Operation, ops ...porcupine.Operation) []porcupine.Operation {
		first.Return = math.MaxInt64
		return append(ops, first)
	}
	one := func(on *subject, v verb, cost int64) input { return call{on, v, cost} }
	both := limitAll{{b, take, 3}, {w, take, 2}}
	type five = [5]int64
	fullB, fullW := five{1, 10, 10, 0, 0}, five{1, 40, 40, 0, 0}
	firstB, firstW := five{1, 10, 7, 0, 3000}, five{1, 40, 38, 0, 59500}
	thenB, thenW := five{1, 10, 4, 0, 6000}, five{1, 40, 36, 0, 59500}
	// The models know a time once something was stored.
	begun := []porcupine.Operation{
		op(one(b, take, 3), 0, firstB), op(one(b, give, 3), 0, fullB),
		op(one(w, take, 2), 0, firstW), op(one(w, give, 2), 0, fullW),
	}
	// The bucket has one unit left, and refuses.
	spent := op(one(b, take, 9), 0, five{1, 10, 1, 0, 9000})
	noB := five{0, 10, 1, 2000, 9000}
	held := op(one(l, take, 5), 0, five{1, 20, 15, 0, 60000})
	again := limitAll{{b, take, 3}, {l, take, 5}}

	for _, c := range []struct {
		what string
		is   bool
		ops  []porcupine.Operation
	}{
		{"all allow, and all are taken", true, []porcupine.Operation{op(both, 0, firstB, firstW), op(one(b, peek, 1), 0, firstB), op(one(w, peek, 1), 0, firstW)}},
		{"all allow, and one is not taken", false, []porcupine.Operation{op(both, 0, firstB, firstW), op(one(w, peek, 1), 0, fullW)}},
		{"one refuses, and nothing is taken", true, []porcupine.Operation{spent, op(both, 0, noB, fullW), op(one(w, peek, 1), 0, fullW)}},
		{"one refuses, and the other is taken", false, []porcupine.Operation{spent, op(both, 0, noB, fullW), op(one(w, peek, 1), 0, firstW)}},
		{"one refuses, and the other is answered as taken", false, []porcupine.Operation{spent, op(both, 0, noB, firstW)}},
		{"one refuses, and a lease lives on as it did", true, []porcupine.Operation{held, spent, op(again, 0, noB, five{1, 20, 15, 0, 60000})}},
		{"one refuses, and a lease is renewed", false, []porcupine.Operation{
			held, op(one(b, take, 9), 1000, five{1, 10, 1, 0, 9000}), op(again, 1000, noB, five{1, 20, 15, 0, 59000}),
			op(one(l, peek, 5), 1000, five{1, 20, 15, 0, 60000}),
		}},

		{"two at once, one after the other", true, during(op(both, 0, firstB, firstW), op(both, 0, thenB, thenW))},
		{"two at once, half and half", false, during(op(both, 0, firstB, thenW), op(both, 0, thenB, firstW))},
		{"one key is seen before and the next one after", true, during(op(both, 0, firstB, firstW), op(one(w, peek, 1), 0, fullW), op(one(b, peek, 1), 0, firstB))},
		{"one key is seen after and the next one before", false, during(op(both, 0, firstB, firstW), op(one(b, peek, 1), 0, firstB), op(one(w, peek, 1), 0, fullW))},
		{"time runs back from one key to the next", false, []porcupine.Operation{op(one(w, take, 2), 1, five{1, 40, 38, 0, 59499}), op(one(b, take, 3), 0, firstB)}},

		{"the unknown has happened", true, []porcupine.Operation{unanswered(both), op(one(b, peek, 1), 0, firstB), op(one(w, peek, 1), 0, firstW)}},
		{"the unknown has not happened", true, []porcupine.Operation{unanswered(both), op(one(b, peek, 1), 0, fullB), op(one(w, peek, 1), 0, fullW)}},
		{"half of the unknown has happened", false, []porcupine.Operation{unanswered(both), op(one(b, peek, 1), 0, firstB), op(one(w, peek, 1), 0, fullW)}},
		{"the unknown happens where one refuses", false, []porcupine.Operation{spent, unanswered(both), op(one(w, peek, 1), 0, firstW)}},
	} {
		if got := porcupine.CheckOperations(groupModel, append(begun, c.ops...)); got != c.is {
			t.Errorf("%s: linearizable: %v, want %v", c.what, got, c.is)
		}
	}
}

// TestTheGroupModelAgreesWithTheServer has one connection ask a single node: the model
// must accept all answers, and must refuse them when one number is changed.
func TestTheGroupModelAgreesWithTheServer(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		n := b.startSingle(embedded.DurabilityNone)
		r := seeded(t)
		for _, name := range []string{"running", "frozen"} {
			frozen := name == "frozen"
			h := newHistory()
			h.pipelines(t, 0, b.connect(n), newGroupOn(n, name, frozen), r)
			if len(h.ops) == 0 || !porcupine.CheckOperations(queuedModel, h.ops) {
				t.Fatalf("%s: the model refuses what the server has answered to %d commands", name, len(h.ops))
			}
			allowed, refused := 0, 0
			for _, op := range h.ops {
				if all := op.Output.(result).each; slices.ContainsFunc(all, func(n [5]int64) bool { return n[0] == 0 }) {
					refused++
				} else if all != nil {
					allowed++
				}
			}
			if allowed < 5 || refused < 5 {
				t.Errorf("%s: %d LIMITALLs were allowed and %d refused: this proves little", name, allowed, refused)
			}
			for range 50 {
				changed := slices.Clone(h.ops)
				op := &changed[r.IntN(len(changed))]
				out := op.Output.(result)
				out.n ^= 1
				out.five[r.IntN(5)]++
				out.each = slices.Clone(out.each)
				if out.each != nil {
					out.each[r.IntN(len(out.each))][r.IntN(5)]++
				}
				op.Output = out
				if porcupine.CheckOperations(queuedModel, changed) {
					t.Errorf("%s: the model accepts %s", name, describe(op.Input, out))
				}
			}
		}
	})
}
