package cluster

import (
	"strconv"
	"sync"
	"time"
)

// stateHash is the newest hash of the state, with the index it holds for.
type stateHash struct {
	mu    sync.Mutex
	index uint64
	text  string
	next  time.Time // when it may be computed again
}

// hashPauseFactor limits the processor time for hashing: after each hash, the next one waits for this many times as
// long as it took.
const hashPauseFactor = 20

// StateHash returns a hash of all keys and limits that still count, and the index of the entry after which it
// was taken. Two nodes with the same index must have the same hash. It is computed again when something has
// changed, but uses at most a twentieth of a processor.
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
