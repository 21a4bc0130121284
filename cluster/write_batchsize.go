package cluster

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// Limits of what is run at a time.
const (
	entryBytes     = 1 << 20 // of effects, roughly; the rest goes into the next entry
	minTargetBytes = 128 << 10
	// The nodes must be able to write an entry within the time for a decision. Otherwise they would repeat it
	// forever.
	maxEntryBytes = 4 << 20
	maxLogTimeLag = int64(time.Second) // how far the log may be behind the time of an answer

	// Nobody gets an answer while commands run. So after maxRoundTime, the rest of the batch and the batches
	// behind it wait for the next entry. The clock is read once for every runStep commands.
	maxRoundTime    = 10 * time.Millisecond
	requestsPerStep = 16
)

// isEntryFull reports whether this round has enough for an entry. Published messages count, because their bound is
// on the whole overlay too.
func (p *proposer) isEntryFull(tx *engine.Tx) bool {
	return p.overlay.Size()+p.scripts.Size()+tx.Retain(0) >= max(p.targetBytes, minTargetBytes)
}

// adjustEntrySize lets entries grow only while their commits are quick, like TCP's slow start. Over a slow link or disk, the large
// entries of a flood would otherwise take longer than the time for a decision.
func (p *proposer) adjustEntrySize(committedBytes int, took time.Duration) {
	p.targetBytes = committedBytes / 2
	if took < p.g.cfg.DecisionTimeout/4 {
		p.targetBytes = min(2*committedBytes, entryBytes)
	}
}

// nextRequestChunk returns the first runStep requests, or fewer if they would fill an entry. A script or transaction is a
// step of its own, because its words do not tell how long it runs or how much it writes.
func nextRequestChunk(requests []store.Request) []store.Request {
	requests = requests[:min(requestsPerStep, len(requests))]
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
