package cluster

import (
	"cmp"
	"hash/maphash"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// scheduler chooses the order in which the proposer runs tickets, by fair queueing. A connection has one batch at a
// time, so fairness among tickets is fairness among connections, on whichever node they are.
//
// Work is counted in commands. A ticket is due when each of the others could have had twice its work, or at the latest
// when all that waits could have been done twice. So a single check overtakes deep pipelines and slow scripts, and those
// still get their turn.
type scheduler struct {
	served int64                    // work done so far
	long   bool                     // a script or transaction of the last round took longer than runTime
	slow   map[uint64]time.Duration // how long such scripts took, by ticket.script, until they are quick again
}

const (
	commandTime = time.Microsecond // converts a script's time to work
	maxSlow     = 1024             // scripts that are remembered
)

// order returns the tickets for the next round, and those that must wait for a later one.
func (s *scheduler) order(tasks []*ticket) (first, later []*ticket) {
	backlog := false // an earlier round has left tickets waiting
	var total int64
	for _, t := range tasks {
		if t.joined == 0 {
			t.joined = s.served + 1
		} else {
			backlog = true
		}
		total += s.work(t)
	}
	if !backlog && len(s.slow) == 0 {
		return tasks, nil
	}
	for _, t := range tasks {
		t.due = max(t.due, t.joined+2*min(s.work(t)*int64(len(tasks)), total)) // not sooner because the queue drains
	}
	slices.SortStableFunc(tasks, func(a, b *ticket) int { return cmp.Compare(a.due, b.due) })
	// Nobody is answered before the round ends, so a script that is known to be slow does not follow others. After a
	// slow one, all scripts let a round pass, because the next may be slow too under another text.
	long := s.long && slices.ContainsFunc(tasks, func(t *ticket) bool { return !t.scripted })
	s.long = false
	first = tasks[:0]
	for _, t := range tasks {
		if t.scripted && (long || len(first) > 0 && s.slow[t.script] != 0) {
			later = append(later, t)
		} else {
			first = append(first, t)
		}
	}
	return first, later
}

// work estimates what a ticket costs.
func (s *scheduler) work(t *ticket) int64 {
	if t.scripted {
		return int64(t.size) + int64(s.slow[t.script]/commandTime)
	}
	return int64(t.size)
}

// ran records how long a ticket took, and reports whether that was a slow script.
func (s *scheduler) ran(t *ticket, took time.Duration) (slow bool) {
	s.served += int64(t.ran)
	if !t.scripted {
		return false
	}
	if took <= runTime {
		delete(s.slow, t.script)
		return false
	}
	if s.slow == nil || len(s.slow) >= maxSlow {
		s.slow = map[uint64]time.Duration{}
	}
	s.slow[t.script], s.long = took, true
	s.served += int64(took / commandTime)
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
