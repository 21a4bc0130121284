package cluster

import (
	"strconv"
	"sync"
	"time"
)

// stateHash caches the latest hash of the state, and the log index at which it was computed.
type stateHash struct {
	mu    sync.Mutex
	index uint64
	text  string
	next  time.Time // the earliest time to recompute the hash
}

// hashPauseFactor limits the CPU spent on hashing: a hash that took time d is not recomputed for hashPauseFactor*d.
const hashPauseFactor = 20

// StateHash returns a hash of all live keys and limits, and the log index at which it was computed. Two nodes with
// the same index must have the same hash. The hash is cached, and recomputing it after changes uses at most 5% of
// one CPU.
func (g *Group) StateHash() (hash string, index uint64) {
	h := &g.hash
	h.mu.Lock()
	defer h.mu.Unlock()
	if (h.text != "" && (h.index == g.state.Index() || time.Now().Before(h.next))) || !g.freeze.TryLock() {
		return h.text, h.index
	}
	defer g.freeze.Unlock()
	begun := time.Now()
	frozen, index, err := g.state.Freeze()
	if err != nil {
		return h.text, h.index
	}
	defer frozen.Close()
	h.text, h.index = strconv.FormatUint(frozen.Hash(), 16), index
	h.next = time.Now().Add(hashPauseFactor * time.Since(begun))
	return h.text, h.index
}
