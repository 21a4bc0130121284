package cluster

import (
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine/slot"
)

// denialHints remembers in which hash slots the leader has denied lately. Only requests for those are probed, so most
// allowed ones run once. A wrong hint costs a probe, or a denial's wait for the quorum, and never changes an answer. A flood
// with any number of keys fits: at worst, every slot has a hint.
type denialHints struct {
	start time.Time
	until [slot.Count]atomic.Uint32 // seconds since start
}

const hintSeconds = 10

func (h *denialHints) second(now time.Time) uint32 { return uint32(now.Sub(h.start) / time.Second) }

// note records a denial of a request with these slots.
func (h *denialHints) note(slots []uint16, now time.Time) {
	until := h.second(now) + hintSeconds
	for _, n := range slots {
		if h.until[n].Load() != until { // a store would take the cache line from the other cores
			h.until[n].Store(until)
		}
	}
}

// has reports whether all slots have a hint.
func (h *denialHints) has(slots []uint16, now time.Time) bool {
	second := h.second(now)
	for _, n := range slots {
		if h.until[n].Load() <= second {
			return false
		}
	}
	return true
}
