package introspect

import (
	"sync"
	"sync/atomic"
	"unsafe"
)

// Each batch adds to the count of commands and to a Usage. If all event loops wrote the same words, three cache lines
// would move between processors for each batch. So goroutines count in lanes, and whoever reads the totals first moves
// the lanes' counts there.

// laneBits gives 32 lanes. Goroutines that share one are slower, but still count correctly.
const laneBits = 5

type lanes struct {
	gathering sync.Mutex // or a reader could miss counts that another is moving
	all       [1 << laneBits]lane
}

// lane has counts that are not in the totals yet.
type lane struct {
	_        [96]byte // separates neighbours in the cache
	commands atomic.Int64
	usage    []atomic.Pointer[Usage] // by the command's index; nil until its first call
}

// pick returns the lane of the calling goroutine, by the address of its stack. That rarely changes, and costs less to find
// than the processor does through a sync.Pool.
func (ls *lanes) pick() *lane {
	var local byte
	const smallestStack = 2 << 10 // bytes
	stack := uint64(uintptr(unsafe.Pointer(&local))) / smallestStack
	return &ls.all[stack*0x9e3779b97f4a7c15>>(64-laneBits)]
}

func (l *lane) usageOf(cmd int32) *Usage {
	if l.usage[cmd].Load() == nil {
		l.usage[cmd].CompareAndSwap(nil, new(Usage))
	}
	return l.usage[cmd].Load()
}

// AddCommands counts n commands that have run.
func (s *Server) AddCommands(n int) { s.lanes.pick().commands.Add(int64(n)) }

// TotalCommands brings Counters.Commands up to date, and returns it.
func (s *Server) TotalCommands() int64 {
	s.lanes.gathering.Lock()
	defer s.lanes.gathering.Unlock()
	for i := range s.lanes.all {
		moveCount(&s.Counters.Commands, &s.lanes.all[i].commands)
	}
	return s.Counters.Commands.Load()
}

// gatherUsage brings the Usage of each command up to date.
func (s *Server) gatherUsage() {
	s.lanes.gathering.Lock()
	defer s.lanes.gathering.Unlock()
	for i := range s.lanes.all {
		for cmd := range s.usage {
			if part := s.lanes.all[i].usage[cmd].Load(); part != nil {
				s.usage[cmd].takeCalls(part)
			}
		}
	}
}

// takeCalls moves the calls of part, and their time, to u.
func (u *Usage) takeCalls(part *Usage) {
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
