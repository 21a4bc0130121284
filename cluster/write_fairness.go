package cluster

import (
	"cmp"
	"hash/maphash"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// scheduler chooses the order in which the proposer runs tickets. A connection has one batch at a time, so fairness among
// tickets is fairness among connections, on whichever node they are.
//
// Half of the work goes to the smallest tickets, so a single check overtakes deep pipelines and slow scripts. The other
// half goes to the oldest, so nobody waits for more than twice the work that was ahead. Work is counted in commands.
type scheduler struct {
	arrivals      uint64                   // tickets seen so far
	credit        int64                    // work that the smallest may have before it is the turn of the oldest
	sawSlowScript bool                     // a script or transaction of the last round took longer than maxRoundTime
	slow          map[uint64]time.Duration // how long such scripts took, by ticket.script, until they are quick again
}

const (
	commandTime = time.Microsecond // converts a script's time to work
	maxCredit   = int64(250 * time.Millisecond / commandTime)
	maxSlow     = 1024 // scripts that are remembered
)

// planRound returns the tickets for the next round, and those that must wait for a later one.
func (s *scheduler) planRound(batches []*pendingBatch) (first, later []*pendingBatch) {
	backlog := false // an earlier round has left tickets waiting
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
	// After a slow script, all scripts let a round pass, because the next may be slow too under another text.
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
	// Nobody is answered before the round ends, so a script that is known to be slow does not follow others.
	end := 1
	for end < len(all) && all[end].work == int64(all[end].size) {
		end++
	}
	return all[:end], append(later, all[end:]...)
}

// lane says why a ticket was chosen.
type lane uint8

const (
	noLane lane = iota
	smallest
	oldest
)

// interleaveLanes takes tickets from both lanes, as the credit will allow. byAge is in the order of arrival.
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

// creditAfter returns the credit after so much work in a lane.
func (l lane) creditAfter(credit, work int64) int64 {
	switch l {
	case smallest:
		return max(credit-work, -1) // no debt: the next check waits for one old ticket at most
	case oldest:
		return min(credit+work, maxCredit)
	}
	return credit
}

// recordRunTime records how long a ticket took, and reports whether that was a slow script.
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
	s.credit = oldest.creditAfter(s.credit, int64(took/commandTime)) // whichever its lane was, the others have waited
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
