package shard

import (
	"fmt"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// A shard whose nodes all start with empty directories founds a new cluster, which would look healthy to its clients and
// give each a fresh limit. It learns what it was from the polls of the other shards.

const wipedAdvice = "if its data is lost, remove the shard with stint shards remove --lost, or for shard 1 restore a backup"

// wipeEvidence is the first call for a shard that has reached this node while it was none.
type wipeEvidence struct {
	since  time.Time
	reason string
}

func (co *Coordinator) markWiped(shard int) {
	if co.wiped.Load() == nil {
		reason := fmt.Sprintf("other shards expect a shard at this address, number %d, and this node has none of its data; %s", shard, wipedAdvice)
		co.wiped.CompareAndSwap(nil, &wipeEvidence{time.Now(), reason})
	}
}

// Wiped says why this node is not the shard that others take it for, or "". It takes no lock.
//
// That holds until the cluster becomes a shard or the node restarts. It does not end with the polls, because the cluster
// is still a second limiter after the others have removed the lost shard.
func (co *Coordinator) Wiped() string {
	e := co.wiped.Load()
	// A follower of a shard that was just added may be polled before it has applied that.
	if e == nil || co.state.Shard() != nil || (co.host.Term() == 0 && time.Since(e.since) < co.cfg.ElectionTimeout) {
		return ""
	}
	return e.reason
}

// wrongShardError refuses a call that is meant for another cluster.
func (co *Coordinator) wrongShardError() error {
	text := fmt.Sprintf("node %s at %s belongs to another cluster, as after a start with empty directories; %s", co.cfg.Self.Name(), co.cfg.Self.Addr, wipedAdvice)
	return &rpc.Error{Text: text, NoLead: true}
}
