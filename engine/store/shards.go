package store

import (
	"slices"

	"github.com/stint-dev/stint/engine/slot"
)

// ShardsLevel is the engine.FormatLevel from which a cluster can be a shard.
const ShardsLevel = 8

// FirstShard is the ID of the shard that has the catalog: the policies, the overrides of networks, the loaded scripts
// and the list of shards. It is the cluster to which the others were added. IDs are not reused.
const FirstShard = 1

// ShardMap says where keys are decided, as one node has last heard. It never changes.
type ShardMap struct {
	Self   int     // the ID of this node's shard, which is not among Shards once it has been removed
	Shards []Shard // sorted by ID
	*SlotOwners
	Rebalancing bool // there is a plan, and some slots are not yet where it wants them
	// LacksCatalog is set from when this shard gets its ID until it has copied the first shard's policies and rules.
	LacksCatalog bool
}

// SlotOwners says which shard has each slot.
type SlotOwners struct {
	Owner [slot.Count]uint16 // the ID of the shard; that of the target as soon as a slot is sealed
	// Unsettled are the slots that their Owner is not yet known to decide on.
	Unsettled slot.Set
}

// Shard describes one shard.
type Shard struct {
	ID        int
	ClusterID string
	Nodes     []ClusterNode // as last heard; at most one has Leader
	Down      string        // why nothing can be decided there now; empty: it serves
	Leaving   bool          // it is removed when it has no more slots

	Slots   int // that it has now
	Planned int // that it has when the rebalance is over; without one, the same as Slots

	Memory, MaxMemory int64  // bytes, of the node that has answered; MaxMemory 0: no limit
	HistoryGrowth     int64  // see engine.Stats
	Keys              int64  // in all databases; only counted for a listing, and otherwise -1
	Stalled           string // why its slots do not move although they should; empty: nothing is wrong
	Behind            bool   // it lacks a change of the catalog
}

// Find returns the shard with that ID, or nil.
func (m *ShardMap) Find(id int) *Shard {
	if i := slices.IndexFunc(m.Shards, func(s Shard) bool { return s.ID == id }); i >= 0 {
		return &m.Shards[i]
	}
	return nil
}

// Rebalance asks to spread the slots evenly.
type Rebalance struct {
	// Token identifies the operator. Repeating a request reports its progress, and keeps others out for three
	// seconds. After that, anybody may take over with the same request. The moves go on without any.
	Token  string
	Remove int // the ID of a shard that gives up all its slots and then leaves; 0: none
	// Lost removes that shard although it does not answer. Its keys are lost, and its slots start empty elsewhere.
	Lost bool
}

// Progress is how far a rebalance has come.
type Progress struct {
	Moved, Total int    // slots
	Done         bool   // also if there was nothing to do
	Stalled      string // why it does not advance now, such as a shard that is down or full; it keeps trying
}

// MoveCounts are what one node has counted since its start, as the leader of a shard that gives slots away.
type MoveCounts struct {
	Slots, Keys uint64
	Pauses      uint64 // groups of slots, each paused once
	PauseNanos  uint64 // from their seal until the target has confirmed that it decides, in all
}
