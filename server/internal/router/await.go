package router

import "github.com/stint-dev/stint/engine/store"

// Awaited is why a cluster that is meant to be a shard decides nothing before it has been added.
const Awaited = "this cluster waits to become a shard: add it with stint shards add"

// Await is the store of such a cluster. Where one load balancer is in front of all shards, it would otherwise be a
// second, empty limiter, and its first key would keep it from being added.
type Await struct{ *Router }

// Run implements store.Store.
func (a Await) Run(b *store.Batch) bool {
	if a.Shards() == nil {
		b.Outcome = store.NotApplied
		b.SetReason(store.CauseOther.Reason(Awaited))
		return true
	}
	return a.Router.Run(b)
}
