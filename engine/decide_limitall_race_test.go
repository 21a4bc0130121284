package engine

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// TestLimitAllIsOneDecisionForEveryone has many take from the same keys, in any order, while
// cuts, views, sweeps and changes of policies go on. It fails when they wait for each other,
// when units are lost or made, or when a cut or a view shows a part of a decision.
func TestLimitAllIsOneDecisionForEveryone(t *testing.T) {
	const keys, workers, rounds, most = 12, 4, 400, 700
	ks := newKeyspace(t, Options{Track: true, Shards: 8})
	set := func(name string, units int64) {
		p := policy.Policy{Name: name, Kind: limit.KindBucket, Limit: bucket(units, 1, 1_000_000*second).Params(), Scale: 100}
		if err := ks.Begin(t0).SetPolicy(p); err != nil {
			t.Error(err)
		}
	}
	set("p", most)
	name := func(i int) []byte { return fmt.Append(nil, "k", i) }
	var taken [keys]atomic.Int64
	var busy, beside sync.WaitGroup
	var ended atomic.Bool
	for w := range uint64(workers) {
		busy.Go(func() {
			rng := rand.New(rand.NewPCG(w, 1))
			var tx Tx
			for range rounds {
				ks.BeginInto(&tx, t0)
				p := tx.Policy([]byte("p"))
				// The last two are only ever taken together.
				order := append(rng.Perm(keys - 2)[:rng.IntN(5)], keys-1, keys-2)
				rng.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
				all := make([]Request, len(order))
				for i, k := range order {
					all[i] = Request{Policy: p, Key: name(k), Cost: 1}
				}
				at, err := tx.LimitAll(all)
				for _, k := range order {
					if at < 0 {
						taken[k].Add(1)
					}
				}
				one := rng.IntN(keys - 2)
				d, err2 := tx.Limit(p, name(one), 3, limit.AtMost, nil)
				taken[one].Add(d.Allowed)
				if err != nil || err2 != nil {
					t.Error(err, err2)
				}
				tx.End()
			}
		})
	}
	// whole is that a state has both of the last two keys, or none.
	whole := func(of string, latest int64, chunks [][]byte) {
		other := restore(t, latest, chunks)
		if a, b := cost(t, other, t0, string(name(keys-1))), cost(t, other, t0, string(name(keys-2))); a != b {
			t.Errorf("a %s shows %d and %d of what was taken together", of, a, b)
		}
	}
	var cuts [][]byte
	for _, f := range []func(){
		func() {
			c := ks.Cut()
			cuts = append(cuts, drain(c, 100)...)
			whole("cut", c.Latest(), cuts)
		},
		func() {
			f := freeze(t, ks)
			chunk, _ := f.Append(nil, 1<<30)
			whole("view", f.Latest(), [][]byte{chunk})
		},
		func() { ks.Sweep(8) },
		func() { set("other", 1+rand.Int64N(9)) },
		func() {
			ks.Begin(t0).DeletePolicy([]byte("other"))
			ks.PolicyStats()
			ks.Stats(t0)
			ks.Begin(t0).Top(true, 10)
		},
	} {
		beside.Go(func() {
			for !ended.Load() {
				f()
			}
		})
	}
	busy.Wait()
	ended.Store(true)
	beside.Wait()
	refused := int64(0)
	for i := range keys {
		if used := cost(t, ks, t0, string(name(i))); used != taken[i].Load() || used > most {
			t.Errorf("key %d has used %d, of which %d were given out", i, used, taken[i].Load())
		}
	}
	for _, s := range ks.PolicyStats() {
		refused += s.Refused
	}
	if refused == 0 {
		t.Error("no decision was refused")
	}
}
