package cluster

import (
	"context"
	"net"

	"github.com/stint-dev/stint/engine/store"
)

// Sharding is the job of the coordinator in internal/shard. These methods delegate to it.

// Shards returns the map from hash slots to shards, or nil if no shard was ever added. It is cheap enough to call
// for every request.
func (g *Group) Shards() *store.ShardMap { return g.shards.Map() }

// ListShards is like Shards, but queries all shards first and includes their key counts.
func (g *Group) ListShards(ctx context.Context) *store.ShardMap { return g.shards.List(ctx) }

// AddShard adds an empty cluster as a shard with no slots, and returns the shard's ID. raftAddr is the Raft address
// of any node in that cluster. If the cluster is already a shard but is unreachable, as after a restore, it is
// reconnected. With force, the shard is added even if it has too few voters or different ACL users, or if recent
// scripts or transactions have spanned several slots.
func (g *Group) AddShard(raftAddr string, force bool) (id int, err error) {
	if _, _, err := net.SplitHostPort(raftAddr); err != nil {
		return 0, adminErrorf("%q is not an address: want the host:port of a Raft port", raftAddr)
	}
	return g.shards.Add(raftAddr, force)
}

// Rebalance starts a rebalance, or returns its progress if the same rebalance is already running. It does not wait
// for the slots to move.
func (g *Group) Rebalance(r store.Rebalance) (p store.Progress, err error) {
	return g.shards.Rebalance(r)
}

// StopRebalance cancels the rest of a rebalance. Slots whose move has already begun still finish moving.
func (g *Group) StopRebalance() error { return g.shards.StopRebalance() }

// MoveCounts returns stats on the moves to other shards that this node has made as leader.
func (g *Group) MoveCounts() store.MoveCounts { return g.shards.MoveCounts() }

// DeliverCatalog waits until all shards have committed every catalog change that was acknowledged before the call.
// If it returns an error, delivery continues in the background.
func (g *Group) DeliverCatalog(ctx context.Context) error { return g.shards.DeliverCatalog(ctx) }

// forEachOtherShardNode calls f with the nodes of all other shards.
func (g *Group) forEachOtherShardNode(f func(shard int, n *store.ClusterNode)) {
	if m := g.Shards(); m != nil {
		for _, s := range m.Shards {
			for i := 0; s.ID != m.Self && i < len(s.Nodes); i++ {
				f(s.ID, &s.Nodes[i])
			}
		}
	}
}
