// Package router sends each command to the shard that has its keys. It is the store.Store of every node with a Raft
// log, and passes batches through unchanged until a second shard is added. docs/internals/invariants.md has its rules.
package router

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/dispatch"
)

// Shards is the shard management API used for operators and Redis Cluster clients. *cluster.Group documents the
// methods. Errors are written for operators, and have the same methods as the errors of introspect.Cluster.
type Shards interface {
	Shards() *store.ShardMap // nil: no shard was ever added; cheap enough for every request
	ListShards(ctx context.Context) *store.ShardMap
	AddShard(raftAddr string, force bool) (id int, err error)
	Rebalance(store.Rebalance) (store.Progress, error)
	StopRebalance() error
	MoveCounts() store.MoveCounts
}

// Group is this node's interface to the Raft group of its shard.
type Group interface {
	store.Store
	Shards
	RunOn(shard int, b *store.Batch, since time.Time)
	DeliverCatalog(context.Context) error
	DecisionTimeout() time.Duration
}

// Router is a store.Store that sends each request to the shards that own its keys. It is safe for concurrent use.
type Router struct {
	Group
	Table  *command.Table
	Asker  *dispatch.Asker // applies failure modes to limits whose shard is down
	Counts Counts

	lastLagFailure atomic.Pointer[time.Time] // when a request last failed because its shard lacked a revision
}

// Troubled reports whether any shard is down. dispatch.Asker uses it so that a success on a healthy shard does not count
// as the end of the outage.
func (r *Router) Troubled() bool {
	m := r.Shards()
	return m != nil && slices.ContainsFunc(m.Shards, func(s store.Shard) bool { return s.Down != "" })
}

// OtherVoters returns the number of voters in the other shards. They count towards dispatch.Asker.Nodes, because they
// too receive requests for a shard that is down.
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

// Counts holds one node's routing counters since startup.
type Counts struct {
	Routed    atomic.Int64 // commands sent to another shard
	Rerouted  atomic.Int64 // batches sent again because a slot was moving or had moved
	Spanning  atomic.Int64 // all-or-nothing checks that spanned several shards
	Kept      atomic.Int64 // cross-shard checks that were denied or failed, but may be partly charged
	CrossSlot atomic.Int64 // commands rejected with CROSSSLOT
}
