package introspect

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/server/internal/command"
)

// SlowEvents stores the events that LATENCY reports. It is safe for concurrent use.
type SlowEvents struct {
	From atomic.Int64 // the threshold in ms; 0 disables recording

	mu     sync.Mutex
	events []slowEvent // at most one for each kind of event
}

// slowEvent is the latency history of one kind of event.
type slowEvent struct {
	name    string
	worst   int64    // the longest duration since the last reset, in ms
	samples []sample // 1 to maxSamples, the oldest first
}

// sample is the longest duration of an event within one second.
type sample struct{ unix, ms int64 }

// maxSamples is the length of an event's history, as in Redis.
const maxSamples = 160

func (e *slowEvent) latest() sample { return e.samples[len(e.samples)-1] }

// meetsThreshold reports whether an event that took ns nanoseconds should be recorded.
func (s *SlowEvents) meetsThreshold(ns int64) bool {
	from := s.From.Load()
	return from > 0 && ns/1e6 >= from
}

// add records a sample of the named event: a duration of ms milliseconds, at the given Unix time in seconds.
func (s *SlowEvents) add(name string, unix, ms int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.events, func(e slowEvent) bool { return e.name == name })
	if i < 0 {
		i = len(s.events)
		s.events = append(s.events, slowEvent{name: name})
	}
	e := &s.events[i]
	e.worst = max(e.worst, ms)
	if n := len(e.samples); n > 0 && e.samples[n-1].unix == unix {
		e.samples[n-1].ms = max(e.samples[n-1].ms, ms)
		return
	}
	if len(e.samples) == maxSamples {
		e.samples = slices.Delete(e.samples, 0, 1)
	}
	e.samples = append(e.samples, sample{unix, ms})
}

// list is a copy of the events.
func (s *SlowEvents) list() []slowEvent {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]slowEvent, len(s.events))
	for i, e := range s.events {
		out[i] = slowEvent{e.name, e.worst, slices.Clone(e.samples)}
	}
	return out
}

// find returns a copy of the named event, ignoring case, or the zero value if there is none.
func (s *SlowEvents) find(name []byte) slowEvent {
	for _, e := range s.list() {
		if command.EqualFold(name, e.name) {
			return e
		}
	}
	return slowEvent{}
}

// reset deletes the named events, or all events if names is empty. It returns the number deleted.
func (s *SlowEvents) reset(names [][]byte) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(s.events)
	s.events = slices.DeleteFunc(s.events, func(e slowEvent) bool {
		return len(names) == 0 || slices.ContainsFunc(names, func(name []byte) bool { return command.EqualFold(name, e.name) })
	})
	return before - len(s.events)
}
