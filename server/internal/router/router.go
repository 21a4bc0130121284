// Package router sends each command to the shard that has its keys. It is the store.Store of every node with a Raft
// log, and passes batches through unchanged until a second shard is added. docs/internals/invariants.md has its rules.
package router

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/command"
)

// Shards is what operators and Cluster clients need of the shards. *cluster.Group documents the methods. Errors are
// sentences for operators, with the methods of introspect.Cluster's.
type Shards interface {
	Shards() *store.ShardMap // nil: no shard was ever added; cheap enough for every request
	ListShards(ctx context.Context) *store.ShardMap
	AddShard(raftAddr string, force bool) (id int, err error)
	Rebalance(store.Rebalance) (store.Progress, error)
	StopRebalance() error
	MoveCounts() store.MoveCounts
}

// Group is this node's part of its shard.
type Group interface {
	store.Store
	Shards
	RunOn(shard int, b *store.Batch, since time.Time)
	DeliverCatalog(context.Context) error
	DecisionTimeout() time.Duration
	FormatLevel() int
}

// Router is safe for concurrent use.
type Router struct {
	Group
	Table  *command.Table
	Asker  *ask.Asker // answers the limits of a shard that is down
	Counts Counts

	lastLagFailure atomic.Pointer[time.Time] // when a request last failed because its shard lacked a revision
}

// Troubled reports whether a shard is down. Its outage goes on while the others decide.
func (r *Router) Troubled() bool {
	m := r.Shards()
	return m != nil && slices.ContainsFunc(m.Shards, func(s store.Shard) bool { return s.Down != "" })
}

// OtherVoters counts the voters of the other shards, which also take requests for a shard that is down.
func (r *Router) OtherVoters() (n int) {
	m := r.Shards()
	for i := 0; m != nil && i < len(m.Shards); i++ {
		for _, node := range m.Shards[i].Nodes {
			if node.Voter && m.Shards[i].ID != m.Self {
				n++
			}
		}
	}
	return n
}

// Counts are those of one node since its start.
type Counts struct {
	Routed    atomic.Int64 // commands sent to another shard
	Rerouted  atomic.Int64 // batches sent again because a slot was moving or had moved
	Spanning  atomic.Int64 // requests whose limits are all or nothing, and were on several shards
	Kept      atomic.Int64 // of those, requests that were not allowed but may have kept units
	CrossSlot atomic.Int64 // commands refused with CROSSSLOT
}
