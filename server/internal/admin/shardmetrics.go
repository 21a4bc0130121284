package admin

import (
	"strconv"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/backend/router"
)

// collectShards emits the last known status of every shard, and this node's routing and slot migration counters.
func (m metrics) collectShards(all *store.ShardMap, r *router.Router) {
	m.gauge("shard_info", "Always 1. The label is the shard of this node.", 1, "shard", strconv.Itoa(all.Self))
	m.gauge("shard_removed", "1 if the shard of this node has been removed.", all.Find(all.Self) == nil)
	m.gauge("shard_rebalancing", "1 while slots are not yet where a rebalance or a removal wants them.", all.Rebalancing)
	m.gauge("shard_unsettled_slots", "Slots that are between two shards. Their requests wait.", all.Unsettled.Len())
	for _, s := range all.Shards {
		id := strconv.Itoa(s.ID)
		m.gauge("shard_up", "1 if this node can get decisions from the shard.", s.Down == "", "shard", id)
		m.gauge("shard_slots", "Slots that the shard has.", s.Slots, "shard", id)
		m.gauge("shard_planned_slots", "Slots that the shard has when the rebalance is over.", s.Planned, "shard", id)
		m.gauge("shard_behind", "1 if the shard lacks a change of the policies, network overrides or scripts.", s.Behind, "shard", id)
		m.gauge("shard_stalled", "1 if slots of the shard should move, and do not.", s.Stalled != "", "shard", id)
	}

	c := &r.Counts
	m.counter("shard_routed_commands_total", "Commands that this node sent to another shard.", c.Routed.Load())
	m.counter("shard_rerouted_batches_total", "Batches that this node sent again because a slot was moving or had moved.", c.Rerouted.Load())
	m.counter("shard_spanning_requests_total", "All-or-nothing requests, from LIMITALL or rules, whose limits were on several shards.", c.Spanning.Load())
	m.counter("shard_kept_requests_total", "Requests that spanned shards and were not allowed, but may have kept units after a lost race or a failure. Hash tags avoid them.", c.Kept.Load())
	m.counter("shard_crossslot_commands_total", "Commands that were rejected with CROSSSLOT.", c.CrossSlot.Load())

	moves := r.MoveCounts()
	m.counter("shard_moved_slots_total", "Slots that this node gave away as the leader.", moves.Slots)
	m.counter("shard_moved_keys_total", "Keys in the slots that this node gave away.", moves.Keys)
	m.counter("shard_move_pauses_total", "Groups of slots that this node gave away. Each group was paused once.", moves.Pauses)
	m.counter("shard_move_pause_seconds_total", "Total time for which moving groups of slots were paused.", time.Duration(moves.PauseNanos))
}
