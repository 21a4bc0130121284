package client

import (
	"maps"
	"sync"
	"time"
)

// A process retakes a slot that it has released sooner than another process can poll. So after a streak of keeping a
// key full, the process pauses for longer than a poll interval. The Python and Node packages use the same times.
const (
	maxStreak   = time.Second
	streakPause = 150 * time.Millisecond
)

// streaks keeps a busy process from starving the other processes that wait for a key's slots. The server has no queue
// that could tell who else is waiting.
type streaks struct {
	mu        sync.Mutex
	starts    map[slotName]time.Time // when each recent streak began; during a pause, the time is in the future
	nextSweep time.Time
}

// pauseLeft returns how long the process must still leave these slots to others. The result may be negative.
func (s *streaks) pauseLeft(name slotName) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Until(s.starts[name])
}

func (s *streaks) recordLastSlotTaken(name slotName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	hasEnded := func(_ slotName, start time.Time) bool { return now.Sub(start) > maxStreak+streakPause }
	if now.After(s.nextSweep) {
		maps.DeleteFunc(s.starts, hasEnded)
		s.nextSweep = now.Add(maxStreak)
	}
	if s.starts == nil {
		s.starts = make(map[slotName]time.Time)
	}
	if hasEnded(name, s.starts[name]) {
		s.starts[name] = now
	}
}

// recordLastSlotReleased must follow a call of recordLastSlotTaken.
func (s *streaks) recordLastSlotReleased(name slotName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.starts[name]) >= maxStreak {
		s.starts[name] = time.Now().Add(streakPause)
	}
}
