package introspect

import (
	"sync"
	"sync/atomic"
	"unsafe"
)

// Each batch updates the command count and a Usage. If all event loops shared these counters, three cache lines
// would bounce between CPUs on every batch. The counters are therefore striped, and a reader first merges the
// stripes into the totals.

// stripeBits gives 32 stripes. Goroutines that share a stripe are slower, but still count correctly.
const stripeBits = 5

type statsStripes struct {
	mergeMu sync.Mutex // serializes merges, so that a reader cannot miss counts that another reader is moving
	all     [1 << stripeBits]statsStripe
}

// statsStripe holds counts that have not been merged into the totals yet.
type statsStripe struct {
	_        [96]byte // padding against false sharing
	commands atomic.Int64
	usage    []atomic.Pointer[Usage] // by the command's index; nil until its first call
}

// stripeForGoroutine picks a stripe by hashing the calling goroutine's stack address. The address rarely changes,
// and is cheaper to get than a per-processor value from a sync.Pool.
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
	s.stripes.mergeMu.Lock()
	defer s.stripes.mergeMu.Unlock()
	for i := range s.stripes.all {
		moveCount(&s.Counters.Commands, &s.stripes.all[i].commands)
	}
	return s.Counters.Commands.Load()
}

// mergeUsageStripes brings the Usage of each command up to date.
func (s *Server) mergeUsageStripes() {
	s.stripes.mergeMu.Lock()
	defer s.stripes.mergeMu.Unlock()
	for i := range s.stripes.all {
		for cmd := range s.usage {
			if part := s.stripes.all[i].usage[cmd].Load(); part != nil {
				s.usage[cmd].moveCallsFrom(part)
			}
		}
	}
}

// moveCallsFrom adds part's latency histogram and total time to u, and zeroes them in part.
func (u *Usage) moveCallsFrom(part *Usage) {
	for b := range part.times {
		moveCount(&u.times[b], &part.times[b])
	}
	moveCount(&u.Time, &part.Time)
}

func moveCount(to, from *atomic.Int64) {
	if from.Load() != 0 { // avoid a needless write, which would invalidate the cache line for the stripe's goroutine
		to.Add(from.Swap(0))
	}
}
