package cluster

import (
	"cmp"
	"hash/maphash"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// scheduler chooses the order in which the proposer runs batches. A connection has one batch in flight, so fairness
// among batches is fairness among connections, across all nodes.
//
// Half of the work goes to the smallest batches, so that a single check overtakes deep pipelines and slow scripts.
// The other half goes to the oldest batches, so that no batch waits for more than twice the work that was ahead of
// it. Work is measured in commands.
type scheduler struct {
	arrivals      uint64                   // number of batches seen so far
	credit        int64                    // work that the smallest batches may use before the oldest batch gets a turn
	sawSlowScript bool                     // a script or transaction in the last round exceeded maxRoundTime
	slow          map[uint64]time.Duration // run times of slow scripts, by script hash; an entry is deleted after a fast run
}

const (
	commandTime = time.Microsecond // script run time that counts as one unit of work
	maxCredit   = int64(250 * time.Millisecond / commandTime)
	maxSlow     = 1024 // maximum size of scheduler.slow
)

// planRound returns the batches for the next round, in order, and the batches that must wait for a later round.
func (s *scheduler) planRound(batches []*pendingBatch) (first, later []*pendingBatch) {
	backlog := false // whether any batch is left over from an earlier round
	for _, pb := range batches {
		backlog = backlog || pb.arrival != 0
		if pb.arrival == 0 {
			s.arrivals++
			pb.arrival = s.arrivals
		}
		pb.lane, pb.work = noLane, int64(pb.size)
		if pb.scripted {
			pb.work += int64(s.slow[pb.script] / commandTime)
		}
	}
	if !backlog && len(s.slow) == 0 {
		return batches, nil
	}
	slices.SortFunc(batches, func(a, b *pendingBatch) int { return cmp.Compare(a.arrival, b.arrival) })
	// After a slow script, postpone all scripts for one round if other batches are waiting. The next script may
	// turn out to be slow too.
	if s.sawSlowScript && slices.ContainsFunc(batches, func(pb *pendingBatch) bool { return !pb.scripted }) {
		batches = slices.DeleteFunc(batches, func(pb *pendingBatch) bool {
			if pb.scripted {
				later = append(later, pb)
			}
			return pb.scripted
		})
	}
	s.sawSlowScript = false
	all := s.interleaveLanes(batches)
	// Replies are sent only at the end of a round, so a known slow script may run only as the first batch of a
	// round.
	end := 1
	for end < len(all) && all[end].work == int64(all[end].size) {
		end++
	}
	return all[:end], append(later, all[end:]...)
}

// lane is the queue from which the scheduler picked a batch: smallest first, or oldest first.
type lane uint8

const (
	noLane lane = iota
	smallest
	oldest
)

// interleaveLanes orders batches by picking the smallest while there is credit, and otherwise the oldest. byAge
// must be sorted by arrival.
func (s *scheduler) interleaveLanes(byAge []*pendingBatch) []*pendingBatch {
	bySize := slices.Clone(byAge)
	slices.SortFunc(bySize, func(a, b *pendingBatch) int {
		return cmp.Or(cmp.Compare(a.work, b.work), cmp.Compare(a.arrival, b.arrival))
	})
	all, credit := make([]*pendingBatch, 0, len(byAge)), s.credit
	for len(all) < cap(all) {
		from, chosen := &bySize, smallest
		if credit < 0 {
			from, chosen = &byAge, oldest
		}
		pb := (*from)[0]
		*from = (*from)[1:]
		if pb.lane == noLane {
			pb.lane, all = chosen, append(all, pb)
			credit = chosen.creditAfter(credit, pb.work)
		}
	}
	return all
}

// creditAfter returns the scheduler's credit after the given amount of work has run in lane l. The smallest-first
// lane spends credit, and the oldest-first lane earns it.
func (l lane) creditAfter(credit, work int64) int64 {
	switch l {
	case smallest:
		return max(credit-work, -1) // cap the debt, so that the next small batch waits for at most one old batch
	case oldest:
		return min(credit+work, maxCredit)
	}
	return credit
}

// recordRunTime updates the credit after a batch has run, and reports whether the batch was a slow script.
func (s *scheduler) recordRunTime(pb *pendingBatch, took time.Duration) (slow bool) {
	slow = pb.scripted && took > maxRoundTime
	if !slow {
		s.credit = pb.lane.creditAfter(s.credit, int64(pb.ran))
		if pb.scripted {
			delete(s.slow, pb.script)
		}
		return false
	}
	if s.slow == nil || len(s.slow) >= maxSlow {
		s.slow = map[uint64]time.Duration{}
	}
	s.slow[pb.script], s.sawSlowScript = took, true
	s.credit = oldest.creditAfter(s.credit, int64(took/commandTime)) // small batches had to wait, so they earn credit regardless of the script's lane
	return true
}

var scriptSeed = maphash.MakeSeed()

// scriptHash identifies the first script of a batch by its text or SHA-1.
func scriptHash(b *store.Batch) uint64 {
	for i := range b.Requests {
		if r := &b.Requests[i]; (b.Atomic || r.Atomic) && len(r.Args) > 1 {
			return maphash.Bytes(scriptSeed, r.Args[1])
		}
	}
	return 0
}
