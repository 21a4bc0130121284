package introspect

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/backend/router"
	"github.com/stint-dev/stint/server/internal/command"
)

func (s *Server) shardCommands() []command.Command {
	return router.Node{Router: func() *router.Router { return s.Router }, Alone: s.describeAsSingleShard, Done: replyOKOrError}.Commands()
}

// describeAsSingleShard describes a cluster to which no shard was ever added.
func (s *Server) describeAsSingleShard() store.Shard {
	status, stats := s.Cluster.Status(), s.Keyspace()
	shard := store.Shard{
		ID: store.FirstShard, ClusterID: status.ClusterID, Nodes: status.Nodes,
		Slots: slot.Count, Planned: slot.Count, Memory: stats.Memory, MaxMemory: stats.MaxMemory,
	}
	if !status.Serving {
		shard.Down = status.Why
	}
	for _, n := range stats.Keys {
		shard.Keys += int64(n)
	}
	return shard
}

// Shards returns this node's latest view of the shard map, or nil if no shard was ever added.
func (s *Server) Shards() *store.ShardMap {
	if s.Router == nil {
		return nil
	}
	return s.Router.Shards()
}

// Awaited reports whether this node's cluster is still waiting to be added as a shard. It stays true until the
// first shard's policies and rules have been copied, so that the node does not enforce its own.
func (s *Server) Awaited() bool {
	if !s.AwaitShard {
		return false
	}
	m := s.Shards()
	return m == nil || m.LacksCatalog
}

// writeShardFields writes the INFO fields of a sharded cluster, without querying other nodes.
func (w *infoWriter) writeShardFields(s *Server) {
	if s.Awaited() {
		w.writeField("shard_awaited", true)
	}
	m := s.Shards()
	if m == nil {
		return
	}
	var ids []string
	for _, shard := range m.Shards {
		ids = append(ids, strconv.Itoa(shard.ID))
	}
	counts, moves := &s.Router.Counts, s.Router.MoveCounts()
	for pair := range slices.Chunk([]any{
		"shard_id", m.Self, "shard_removed", m.Find(m.Self) == nil, "shard_ids", strings.Join(ids, ","),
		"shard_rebalancing", m.Rebalancing, "shard_unsettled_slots", m.Unsettled.Len(),
		"shard_routed_commands", counts.Routed.Load(), "shard_rerouted_batches", counts.Rerouted.Load(),
		"shard_spanning_requests", counts.Spanning.Load(), "shard_kept_requests", counts.Kept.Load(), "shard_crossslot_commands", counts.CrossSlot.Load(),
		"shard_moved_slots", moves.Slots, "shard_moved_keys", moves.Keys,
	}, 2) {
		w.writeField(pair[0].(string), pair[1])
	}
	ranges, bit := slotRanges(m.SlotOwners), map[bool]int{true: 1}
	for _, shard := range m.Shards {
		name := fmt.Sprint("shard", shard.ID)
		w.writeField(name, fmt.Sprintf("up=%d,slots=%d,planned=%d,used_memory=%d,maxmemory=%d,behind=%d,leaving=%d,used_memory_forecast=%d",
			bit[shard.Down == ""], shard.Slots, shard.Planned, shard.Memory, shard.MaxMemory, bit[shard.Behind], bit[shard.Leaving],
			shard.Memory+shard.HistoryGrowth))
		w.writeField(name+"_why_down", shard.Down)
		w.writeField(name+"_why_stalled", shard.Stalled)
		w.writeField(name+"_slots", strings.Join(ranges[shard.ID], ","))
		w.writeNodes(name+"_", shard.Nodes)
	}
}

// slotRanges returns the slot ranges of each shard, formatted as "first-last".
func slotRanges(o *store.SlotOwners) map[int][]string {
	ranges, first := map[int][]string{}, 0
	for n, id := range o.Owner {
		if n == slot.Count-1 || o.Owner[n+1] != id {
			ranges[int(id)] = append(ranges[int(id)], fmt.Sprintf("%d-%d", first, n))
			first = n + 1
		}
	}
	return ranges
}
