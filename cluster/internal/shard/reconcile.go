package shard

import (
	"context"
	"slices"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// reconcile is the leader's control loop. On the first shard it updates the shard list and ends a completed
// rebalance. On the other shards it pulls the catalog. On every shard it repairs stale slot ownership. Each round
// starts from the committed state, so a failed step is retried in the next round.
func (co *Coordinator) reconcile(ctx context.Context) {
	begun := time.Now()
	var failing error
	var checked *state.Table // the last table that needed no repair; any change of slots creates a new table
	for sleep(ctx, co.pollInterval()/2) {
		s := co.state.Shard()
		if s == nil || co.peers.slotTable() == nil {
			continue
		}
		round, cancel := context.WithTimeout(ctx, rpc.Timeout)
		if s.First() {
			co.syncMembers(round, s)
			co.finishRebalanceIfDone(round, s)
		} else if co.peers.leaderOf(store.FirstShard).Why == "" {
			was := failing
			failing = co.pullCatalog(round, co.peers.lastReport(store.FirstShard).Version)
			if failing != nil && was == nil && ctx.Err() == nil {
				co.log.Warn("this shard could not copy policy changes from shard 1; retrying", "error", failing)
			}
		}
		// After a quorum recovery, the first shard delays the repair, so that shards missing from its catalog have
		// time to poll it.
		if all := co.peers.slotTable(); (s.Unverified && (!s.First() || time.Since(begun) > co.deliveryTimeout())) || (!s.Unverified && all != checked) {
			if co.repairSlots(round) {
				checked = all
			}
		}
		cancel()
	}
}

// syncMembers stores each shard's current nodes in the catalog, so that a restarted node can find them. It also
// re-adds shards that the catalog lost in a quorum recovery; polling then finds their nodes.
func (co *Coordinator) syncMembers(ctx context.Context, s *state.Shard) {
	called := int(co.peers.highestCaller.Load())
	update := func(c *state.Catalog) (changed bool, _ error) {
		for ; c.LastID < called; changed = true { // re-add lower IDs too: those shards may be down and unable to poll
			c.LastID++
			c.Members = append(c.Members, state.ShardMember{ID: c.LastID})
		}
		for i := range c.Members {
			m := &c.Members[i]
			if r := co.peers.lastReport(m.ID); r.Leads && (r.Cluster != m.Cluster || !slices.Equal(r.servers(), m.Nodes)) {
				m.Cluster, m.Nodes, m.Recoveries, changed = r.Cluster, r.servers(), r.Recoveries, true
			}
		}
		return changed, nil
	}
	if changed, _ := update(s.Catalog.Clone()); changed {
		_ = co.editCatalog(ctx, update)
	}
}
