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
	arrivals uint64                   // tickets seen so far
	credit   int64                    // work that the smallest may have before it is the turn of the oldest
	long     bool                     // a script or transaction of the last round took longer than runTime
	slow     map[uint64]time.Duration // how long such scripts took, by ticket.script, until they are quick again
}

const (
	commandTime = time.Microsecond // converts a script's time to work
	maxCredit   = int64(250 * time.Millisecond / commandTime)
	maxSlow     = 1024 // scripts that are remembered
)

// order returns the tickets for the next round, and those that must wait for a later one.
func (s *scheduler) order(tasks []*ticket) (first, later []*ticket) {
	backlog := false // an earlier round has left tickets waiting
	for _, t := range tasks {
		backlog = backlog || t.arrival != 0
		if t.arrival == 0 {
			s.arrivals++
			t.arrival = s.arrivals
		}
		t.lane, t.work = noLane, int64(t.size)
		if t.scripted {
			t.work += int64(s.slow[t.script] / commandTime)
		}
	}
	if !backlog && len(s.slow) == 0 {
		return tasks, nil
	}
	slices.SortFunc(tasks, func(a, b *ticket) int { return cmp.Compare(a.arrival, b.arrival) })
	// After a slow script, all scripts let a round pass, because the next may be slow too under another text.
	if s.long && slices.ContainsFunc(tasks, func(t *ticket) bool { return !t.scripted }) {
		tasks = slices.DeleteFunc(tasks, func(t *ticket) bool {
			if t.scripted {
				later = append(later, t)
			}
			return t.scripted
		})
	}
	s.long = false
	all := s.interleave(tasks)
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

// interleave takes tickets from both lanes, as the credit will allow. byAge is in the order of arrival.
func (s *scheduler) interleave(byAge []*ticket) []*ticket {
	bySize := slices.Clone(byAge)
	slices.SortFunc(bySize, func(a, b *ticket) int {
		return cmp.Or(cmp.Compare(a.work, b.work), cmp.Compare(a.arrival, b.arrival))
	})
	all, credit := make([]*ticket, 0, len(byAge)), s.credit
	for len(all) < cap(all) {
		from, why := &bySize, smallest
		if credit < 0 {
			from, why = &byAge, oldest
		}
		t := (*from)[0]
		*from = (*from)[1:]
		if t.lane == noLane {
			t.lane, all = why, append(all, t)
			credit = why.charge(credit, t.work)
		}
	}
	return all
}

// charge returns the credit after so much work in a lane.
func (l lane) charge(credit, work int64) int64 {
	switch l {
	case smallest:
		return max(credit-work, -1) // no debt: the next check waits for one old ticket at most
	case oldest:
		return min(credit+work, maxCredit)
	}
	return credit
}

// ran records how long a ticket took, and reports whether that was a slow script.
func (s *scheduler) ran(t *ticket, took time.Duration) (slow bool) {
	slow = t.scripted && took > runTime
	if !slow {
		s.credit = t.lane.charge(s.credit, int64(t.ran))
		if t.scripted {
			delete(s.slow, t.script)
		}
		return false
	}
	if s.slow == nil || len(s.slow) >= maxSlow {
		s.slow = map[uint64]time.Duration{}
	}
	s.slow[t.script], s.long = took, true
	s.credit = oldest.charge(s.credit, int64(took/commandTime)) // whichever its lane was, the others have waited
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
