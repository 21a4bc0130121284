package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Limits of one AppendEntries request. A follower gets one request per round trip, so a request must be able to hold
// all entries committed in that time. Raft limits only the entry count. The byte limit is needed because the follower
// holds the request in memory, and handles no heartbeats while writing it.
const (
	maxAppendEntries = 256
	maxAppendBytes   = 4 << 20
	minAppendBytes   = 256 << 10
)

// appendSizes adapts the size of requests to each follower's link, much like TCP slow start. A full link delays
// heartbeats, which can cost the leader its term, and the follower then rejects the whole request in flight.
type appendSizes struct{ limits sync.Map } // maps a raft.ServerID to its limit in bytes

func (a *appendSizes) limit(id raft.ServerID) int {
	if limit, ok := a.limits.Load(id); ok {
		return limit.(int)
	}
	return minAppendBytes
}

// adjust doubles the limit after a request that the limit has cut was quick, and halves the limit after any slow
// request.
func (a *appendSizes) adjust(id raft.ServerID, wasCut bool, took, quick time.Duration) {
	if took >= quick {
		a.limits.Store(id, max(a.limit(id)/2, minAppendBytes))
	} else if wasCut {
		a.limits.Store(id, min(a.limit(id)*2, maxAppendBytes))
	}
}

// reset is for a failed request, after which the follower may be back on another link.
func (a *appendSizes) reset(id raft.ServerID) { a.limits.Delete(id) }

// countEntriesThatFit returns how many leading entries fit into limit bytes. The first entry counts even if it is
// larger.
func countEntriesThatFit(entries []*raft.Log, limit int) int {
	size := 0
	for i, e := range entries {
		size += len(e.Data)
		if size > limit && i > 0 {
			return i
		}
	}
	return len(entries)
}
