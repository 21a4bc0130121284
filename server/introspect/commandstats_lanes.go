package introspect

import (
	"sync"
	"sync/atomic"
	"unsafe"
)

// Each batch adds to the count of commands and to a Usage. If all event loops wrote the same words, three cache lines
// would move between processors for each batch. So goroutines count in lanes, and whoever reads the totals first moves
// the lanes' counts there.

// stripeBits gives 32 lanes. Goroutines that share one are slower, but still count correctly.
const stripeBits = 5

type statsStripes struct {
	gathering sync.Mutex // or a reader could miss counts that another is moving
	all       [1 << stripeBits]statsStripe
}

// statsStripe has counts that are not in the totals yet.
type statsStripe struct {
	_        [96]byte // separates neighbours in the cache
	commands atomic.Int64
	usage    []atomic.Pointer[Usage] // by the command's index; nil until its first call
}

// stripeForGoroutine returns the lane of the calling goroutine, by the address of its stack. That rarely changes, and costs less to find
// than the processor does through a sync.Pool.
func (s *statsStripes) stripeForGoroutine() *statsStripe {
	var local byte
	const smallestStack = 2 << 10 // bytes
	stack := uint64(uintptr(unsafe.Pointer(&local))) / smallestStack
	return &s.all[stack*0x9e3779b97f4a7c15>>(64-stripeBits)]
}

func (s *statsStripe) commandUsage(cmd int32) *Usage {
	if s.usage[cmd].Load() == nil {
		s.usage[cmd].CompareAndSwap(nil, new(Usage))
	}
	return s.usage[cmd].Load()
}

// AddCommands counts n commands that have run.
func (s *Server) AddCommands(n int) { s.stripes.stripeForGoroutine().commands.Add(int64(n)) }

// TotalCommands brings Counters.Commands up to date, and returns it.
func (s *Server) TotalCommands() int64 {
	s.stripes.gathering.Lock()
	defer s.stripes.gathering.Unlock()
	for i := range s.stripes.all {
		moveCount(&s.Counters.Commands, &s.stripes.all[i].commands)
	}
	return s.Counters.Commands.Load()
}

// mergeUsageStripes brings the Usage of each command up to date.
func (s *Server) mergeUsageStripes() {
	s.stripes.gathering.Lock()
	defer s.stripes.gathering.Unlock()
	for i := range s.stripes.all {
		for cmd := range s.usage {
			if part := s.stripes.all[i].usage[cmd].Load(); part != nil {
				s.usage[cmd].moveCallsFrom(part)
			}
		}
	}
}

// moveCallsFrom moves the calls of part, and their time, to u.
func (u *Usage) moveCallsFrom(part *Usage) {
	for b := range part.times {
		moveCount(&u.times[b], &part.times[b])
	}
	moveCount(&u.Time, &part.Time)
}

func moveCount(to, from *atomic.Int64) {
	if from.Load() != 0 { // a write would take the cache line from the lane's goroutine
		to.Add(from.Swap(0))
	}
}
