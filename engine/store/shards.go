package store

import (
	"slices"

	"github.com/stint-dev/stint/engine/slot"
)

// FirstShard is the ID of the shard that has the catalog: the policies, the overrides of networks, the loaded scripts
// and the list of shards. It is the cluster to which the others were added. IDs are not reused.
const FirstShard = 1

// ShardMap is one node's last known mapping of hash slots to shards. It is immutable.
type ShardMap struct {
	Self   int     // ID of this node's shard; absent from Shards if the shard has been removed
	Shards []Shard // sorted by ID
	*SlotOwners
	Rebalancing bool // a rebalance is planned, and some slots have yet to move
	// LacksCatalog means that this shard has an ID, but has not yet copied the first shard's policies and rules.
	LacksCatalog bool
}

// SlotOwners says which shard has each slot.
type SlotOwners struct {
	Owner [slot.Count]uint16 // owning shard's ID; for a moving slot, the target's ID as soon as the source has frozen the slot's keys
	// Unsettled holds the slots that are assigned to a shard in Owner, but not yet known to be served by that
	// shard.
	Unsettled slot.Set
}

// Shard describes one shard.
type Shard struct {
	ID        int
	ClusterID string
	Nodes     []ClusterNode // last known members; at most one has Leader set
	Down      string        // why the shard is unavailable; empty if it is serving
	Leaving   bool          // the shard will be removed once it owns no slots

	Slots   int // number of slots that the shard owns
	Planned int // number of slots after the rebalance; equal to Slots if none is running

	Memory, MaxMemory int64  // in bytes, on the node that replied; a MaxMemory of 0 means no limit
	HistoryGrowth     int64  // estimated additional bytes that the usage histories will need; see engine.Stats
	Keys              int64  // keys in all databases; counted only for a listing, and otherwise -1
	Stalled           string // why the shard's planned slot moves are stuck; empty if they are not
	Behind            bool   // the shard's copy of the catalog is out of date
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
	// Token identifies the operator. Repeating a request returns the progress, and locks out other tokens for three
	// seconds. After that, another operator may take over with the same request. Slots keep moving even if nobody
	// polls.
	Token  string
	Remove int // the ID of a shard that gives up all its slots and then leaves; 0: none
	// Lost forces the removal of an unreachable shard, whose ID is in the Remove field. The shard's keys are lost,
	// and its slots start empty on other shards.
	Lost bool
}

// Progress is how far a rebalance has come.
type Progress struct {
	Moved, Total int    // numbers of slots
	Done         bool   // also true if there was nothing to move
	Stalled      string // why the rebalance is stuck, such as a shard that is down or full; it keeps retrying
}

// MoveCounts counts the slot moves that a node has made since startup, as the leader of the source shard.
type MoveCounts struct {
	Slots, Keys uint64
	Pauses      uint64 // number of slot groups paused for a move; each group is paused once
	PauseNanos  uint64 // total pause time, from freezing a group of slots until the target confirms that it serves the group
}
