//go:build unix && slow

package cluster

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stint-dev/stint/engine/slot"
)

// TestLimitsAcrossShardsNeverOverAdmit has clients of all nodes and front ends race for the last units of users and
// their teams, while slots move.
func TestLimitsAcrossShardsNeverOverAdmit(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		limits := map[string]int64{"user": 2, "team": 5}
		f := b.newFronts("user", "team")
		s := b.startShards([]int{1, 1, 1}, f.serve)
		first := s.nodes[0]
		for policy, n := range limits {
			first.Must("POLICY", "SET", policy, "sliding-log", fmt.Sprint(n), "1h")
		}
		var entries [][]front // shard 3 is removed, so it has no clients
		for _, n := range s.nodes[:2] {
			entries = append(entries, f.of(n))
		}

		type counter struct {
			front int
			charge
		}
		var (
			mu       sync.Mutex
			granted  = map[counter]int64{}
			verdicts = map[verdict]int{}
			passed   [][2]counter
			sent     atomic.Int64
			all      sync.WaitGroup
		)
		ctx, stop := context.WithCancel(t.Context())
		defer all.Wait()
		defer stop()
		r := seeded(t)
		for range 2 * clients {
			r := fork(r)
			all.Go(func() {
				for think(ctx, r, pace/4) {
					// Each team gets 24 requests, most of them at once.
					team := sent.Add(1) / 24
					front := int(team % 3)
					request := []charge{{"user", fmt.Sprint(team, "-", r.IntN(4))}, {"team", fmt.Sprint(team)}}
					r.Shuffle(2, func(i, j int) { request[i], request[j] = request[j], request[i] })
					got := entries[r.IntN(len(entries))][front].send(request...)
					mu.Lock()
					verdicts[got]++
					if got == allowed {
						pair := [2]counter{{front, request[0]}, {front, request[1]}}
						granted[pair[0]]++
						granted[pair[1]]++
						passed = append(passed, pair)
					}
					mu.Unlock()
				}
			})
		}
		flow := func() {
			want := sent.Load() + 3000
			s.Eventually("the clients go on", func() bool { return sent.Load() > want })
		}
		for _, p := range []plan{rebalance, removal(3)} {
			s.finish(first, p)
			flow()
		}
		stop()
		all.Wait()

		var kept int64
		for c, n := range granted {
			used := entries[0][c.front].used(first, c.charge)
			if n > limits[c.policy] || used < n {
				t.Errorf("%s, %v: %d requests were allowed and %d counted, with a limit of %d", entries[0][c.front].name, c.charge, n, used, limits[c.policy])
			}
			kept += used - n
		}
		owner, spanning := s.owners(first), make([]int, len(entries[0]))
		shardOf := func(c counter) int {
			return owner[slot.OfNamed([]byte(c.policy), []byte(entries[0][c.front].key(c.charge)))]
		}
		for _, pair := range passed {
			if shardOf(pair[0]) != shardOf(pair[1]) {
				spanning[pair[0].front]++
			}
		}
		t.Logf("%v; allowed across shards, by front end: %v; %d units were kept by requests that were not allowed", verdicts, spanning, kept)
		for i, n := range spanning {
			if n < 20 {
				t.Errorf("only %d requests across shards were allowed through %s: this proves nothing", n, entries[0][i].name)
			}
		}
		if verdicts[allowed]+verdicts[denied]+verdicts[undecided] != int(sent.Load()) || verdicts[denied] < verdicts[allowed] {
			t.Errorf("want mostly denials, and no other errors than an outage's: %v", verdicts)
		}
	})
}
