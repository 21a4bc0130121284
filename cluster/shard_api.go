package cluster

import (
	"context"
	"net"

	"github.com/stint-dev/stint/engine/store"
)

// Sharding is the job of the coordinator in internal/shard. These methods delegate to it.

// Shards returns where keys are decided, or nil if no shard was ever added. It is cheap enough for every request.
func (g *Group) Shards() *store.ShardMap { return g.shards.Map() }

// ListShards is Shards after asking all shards now, with their keys counted.
func (g *Group) ListShards(ctx context.Context) *store.ShardMap { return g.shards.List(ctx) }

// AddShard makes an empty cluster a shard without slots, and returns its ID. raftAddr is that of any of its nodes. If
// the cluster is a shard already that cannot be reached, as after a restore, it is reconnected. force accepts fewer
// voters than this cluster has, other users, and scripts that will be refused.
func (g *Group) AddShard(raftAddr string, force bool) (id int, err error) {
	if _, _, err := net.SplitHostPort(raftAddr); err != nil {
		return 0, adminErrorf("%q is not an address: want the host:port of a Raft port", raftAddr)
	}
	return g.shards.Add(raftAddr, force)
}

// Rebalance begins a rebalance, or reports the progress of the same one. It does not wait for the moves.
func (g *Group) Rebalance(r store.Rebalance) (p store.Progress, err error) {
	return g.shards.Rebalance(r)
}

// StopRebalance drops the plan. Slots that are sealed still arrive.
func (g *Group) StopRebalance() error { return g.shards.StopRebalance() }

// MoveCounts returns what this node has given away as a leader.
func (g *Group) MoveCounts() store.MoveCounts { return g.shards.MoveCounts() }

// DeliverCatalog returns when all shards have committed every change of the catalog that was answered before the call.
// After an error the delivery goes on.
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
