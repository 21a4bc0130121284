//go:build unix

package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/slot"
)

// placement is a pair of limits, and which of them have their keys on the lost shard.
type placement struct {
	pair [2]policy
	lost []policy
}

var placements = []placement{
	{[2]policy{failClosed, failError}, []policy{failError}},
	{[2]policy{failClosed, failError}, []policy{failClosed}},
	{[2]policy{failLocal, failError}, []policy{failError}},
	{[2]policy{failLocal, failError}, []policy{failLocal, failError}},
	{[2]policy{failClosed, failOpen}, []policy{failOpen}},
	{[2]policy{failClosed, failOpen}, []policy{failClosed, failOpen}},
}

// leaderWait is a little longer than the five election timeouts for which requests wait for a leader.
const leaderWait = 6 * time.Second

// loseShard stops the last shard of a system that has recovered, and sends each placement by each front end. Only
// beside a lost shard is one limit of a request decided and the other not, and random faults rarely meet such a request.
// Every second seed is spared, to save time. It reports whether service resumes.
func (s *system) loseShard() (resumed bool) {
	if !s.plan.sharded() || s.plan.calm || s.plan.seed%2 == 1 || slices.Contains(s.moving, "REMOVE") {
		return true
	}
	if s.plan.stepsClocks() && !s.plan.rebalance {
		return true // the last shard has no slots yet, and may rightly get none; see stepClock
	}
	s.recovered = true
	s.rebalance()
	last, d := s.shards[len(s.shards)-1], newDice(s.plan.seed, 4)
	slots := s.slotsOfShard(int(last[0].Info("INFO").Int("shard_id"))) // an interrupted SHARDS ADD may have used up an ID
	for _, n := range last {
		n.Kill()
	}
	if s.plan.seed%4 == 2 { // otherwise a sidecar's requests wait one after another, and most time out
		<-time.After(leaderWait)
	}
	nodes := append(s.members().Without(last...), s.sidecars...)
	for _, via := range mixedFrontEnds {
		for _, p := range placements {
			next := s.newSeries(d, via, pick(d, nodes...), p.pair)
			s.placeKeys(d, next.keys, p.lost, slots)
			s.operators.Go(func() { s.sendSeries(next) })
		}
	}
	s.operators.Wait()
	s.start(last...)
	return s.awaitService()
}

// placeKeys puts digits before the number of a series, so that the keys of the policies in lost are in the slots
// and the others are not. It tries several lengths, because CRC16 is linear: the slots of two keys with a common suffix
// differ in the same bits for all suffixes of one length.
func (s *system) placeKeys(d dice, keys []key, lost []policy, slots *slot.Set) {
	isMisplaced := func(k key) bool {
		return slots.Has(slot.Of([]byte(k.String()))) != slices.Contains(lost, k.policy)
	}
	const maxSeries = 1000 // in a run
	number := keys[0].number
	for range 1000 {
		digits := d.IntN(1 << d.IntN(50))
		for i := range keys {
			keys[i].number = digits*maxSeries + number
		}
		if !slices.ContainsFunc(keys, isMisplaced) {
			return
		}
	}
	s.T.Errorf("no keys like %v have only those of %v on the last shard", keys, lost)
}

func (s *system) slotsOfShard(id int) *slot.Set {
	slots := new(slot.Set)
	ranges := s.shards[0][0].Info("INFO")[fmt.Sprint("shard", id, "_slots")]
	for text := range strings.SplitSeq(ranges, ",") {
		var first, last uint16
		if _, err := fmt.Sscanf(text, "%d-%d", &first, &last); err != nil {
			s.T.Fatalf("shard %d has the slots %q: %v", id, ranges, err)
		}
		for n := first; n <= last; n++ {
			slots.Add(n)
		}
	}
	return slots
}
