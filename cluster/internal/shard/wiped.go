package shard

import (
	"fmt"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// wipedAdvice tells the operator what to do about a wiped shard, whose nodes all restarted with empty directories.
// Such nodes bootstrap a new cluster, which would look healthy and give every client a fresh limit. The new cluster
// detects the wipe when the other shards poll it.

const wipedAdvice = "if its data is lost, remove the shard with stint shards remove --lost, or for shard 1 restore a backup"

// wipeEvidence records the first RPC that addressed this node as a shard while the node had no shard state.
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

// Wiped returns an explanation if other shards expect a shard at this node's address but the node has no shard
// state. Otherwise it returns "". It takes no lock.
//
// The condition lasts until the cluster becomes a shard or the node restarts. It does not end when the other shards
// remove the lost shard and stop polling, because the wiped cluster is still an independent limiter (split brain).
func (co *Coordinator) Wiped() string {
	e := co.wiped.Load()
	// Followers get a grace period. In a newly added shard, a follower may be polled before it has applied the
	// entry that creates the shard state.
	if e == nil || co.state.Shard() != nil || (co.host.Term() == 0 && time.Since(e.since) < co.cfg.ElectionTimeout) {
		return ""
	}
	return e.reason
}

// wrongShardError returns the error for an RPC that was meant for another cluster.
func (co *Coordinator) wrongShardError() error {
	text := fmt.Sprintf("node %s at %s belongs to another cluster, possibly because it was restarted with empty directories; %s", co.cfg.Self.Name(), co.cfg.Self.Addr, wipedAdvice)
	return &rpc.Error{Text: text, NoLead: true}
}
