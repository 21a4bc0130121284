package cluster

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// Limits of one group commit.
const (
	entryBytes     = 1 << 20 // upper bound for growing an entry's target size; see adjustEntrySize
	minTargetBytes = 128 << 10
	// maxEntryBytes is the hard limit of an entry. Nodes must be able to write an entry within the decision
	// timeout, or they would retry it forever.
	maxEntryBytes = 4 << 20
	maxLogTimeLag = int64(time.Second) // how far the log's latest timestamp may lag behind the time of a reply

	// maxRoundTime limits how long one round runs requests, because no replies are sent until the round ends. The
	// remaining requests wait for the next round. The clock is checked at least every requestsPerStep requests.
	maxRoundTime    = 10 * time.Millisecond
	requestsPerStep = 16
)

// isEntryFull reports whether this round has reached the target entry size. Buffered pub/sub messages count towards
// the size, because all requests of a round share one limit for such messages.
func (p *proposer) isEntryFull(tx *engine.Tx) bool {
	return p.overlay.Size()+p.scripts.Size()+tx.Retain(0) >= max(p.targetBytes, minTargetBytes)
}

// adjustEntrySize sets the next entry's target size, much like TCP slow start. After a fast commit, the target is
// twice the committed size, up to entryBytes. After a slow commit, it is half the committed size. This keeps large
// entries from exceeding the decision timeout on a slow link or disk under heavy load.
func (p *proposer) adjustEntrySize(committedBytes int, took time.Duration) {
	p.targetBytes = committedBytes / 2
	if took < p.g.cfg.DecisionTimeout/4 {
		p.targetBytes = min(2*committedBytes, entryBytes)
	}
}

// nextRequestChunk returns the first requestsPerStep requests, or fewer if their arguments would fill an entry. A
// script or transaction gets its own chunk, because its arguments do not show how long it runs or how much it
// writes.
func nextRequestChunk(requests []store.Request) []store.Request {
	if len(requests) > requestsPerStep {
		requests = requests[:findChunkEnd(requests)]
	}
	size := 0
	for i := range requests {
		if requests[i].Atomic {
			return requests[:max(i, 1)]
		}
		for _, arg := range requests[i].Args {
			size += len(arg)
		}
		if size >= entryBytes {
			return requests[:i+1]
		}
	}
	return requests
}

// findChunkEnd returns the length of the first chunk of more than requestsPerStep requests. A round may end after
// any chunk, so neighbouring commands on one key stay in one chunk if they fit. The first argument stands for the
// key: if it is something else, a chunk is merely shorter than it could be.
func findChunkEnd(requests []store.Request) int {
	for end := requestsPerStep; end > 0; end-- {
		last, next := requests[end-1].Args, requests[end].Args
		if len(last) < 2 || len(next) < 2 || string(last[1]) != string(next[1]) {
			return end
		}
	}
	return requestsPerStep
}
