package cluster

import (
	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/cluster/internal/shard"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

// This file enforces slot ownership. The proposer runs a request only if, in the committed state, this shard owns
// the request's hash slots. Ownership changes are separate log entries between rounds, so ownership never changes
// during a request.

var (
	reasonNotFirstShard  = store.CauseOther.Reason("policies can be changed only on the first shard, and this node has not yet learned that the cluster is sharded")
	reasonUnverified     = store.CauseOther.Reason(shard.WhyUnverified)
	reasonRevisionBehind = store.CauseBehind.Reason("")
)

// cutAtForeignSlot truncates a batch before the first request that this shard cannot serve. If that is the first
// request, or the batch is atomic, it returns the reason to reject the whole batch instead. slots is a scratch
// buffer.
func (g *Group) cutAtForeignSlot(s *state.Shard, pb *pendingBatch, slots *[]uint16) (reason store.Reason) {
	b := pb.batch
	if pb.run != nil && !pb.onAnyShard && !s.First() {
		return reasonNotFirstShard
	}
	revision := g.cfg.Peers.configRevision()
	for i := 0; i < len(b.Requests) && reason == noReason; i++ {
		if b.Requests[i].Cmd == scriptCmd {
			continue
		}
		var catalog bool
		*slots, catalog = g.cfg.Slots(&b.Requests[i], b.Prepare, (*slots)[:0])
		switch {
		case s.Unverified:
			reason = reasonUnverified
		case catalog && !s.First():
			reason = reasonNotFirstShard
		case max(pb.revision, g.cfg.Peers.requestRevision(&b.Requests[i])) > revision && g.cfg.Peers.lacksPolicy(&b.Requests[i]) && !g.bugs.Has(seeded.NoRevisionWait):
			reason = reasonRevisionBehind
		}
		for _, n := range *slots {
			if is := s.Slots[n].Hold; reason == noReason && is != state.Owned && (is != state.Sealed || !g.bugs.Has(seeded.NoSeal)) {
				reason = slotMovedReason(&s.Slots, n)
			}
		}
		if reason != noReason && i > 0 && !b.Atomic {
			b.Requests = b.Requests[:i]
			return noReason
		}
	}
	return reason
}

// checkReadOwnership checks that this shard owned a slow read's slots for the whole read, and otherwise returns the
// reason to reject the read. The arguments before and after are the shard's state at the read's start and end.
func (g *Group) checkReadOwnership(before, after *state.Shard, pb *pendingBatch) (reason store.Reason) {
	var slots []uint16
	if reason := g.cutAtForeignSlot(after, pb, &slots); reason != noReason || before == nil {
		return reason
	}
	for _, n := range slots {
		if before.Slots[n] != after.Slots[n] {
			return slotMovedReason(&after.Slots, n)
		}
	}
	return noReason
}

// slotMovedReason returns the rejection for slot n, which this shard does not serve. It covers all adjacent slots
// in the same state, so that the router learns the whole range from one rejection.
func slotMovedReason(t *state.Table, n uint16) store.Reason {
	first, last := n, n
	for first > 0 && t[first-1] == t[n] {
		first--
	}
	for last < slot.Count-1 && t[last+1] == t[n] {
		last++
	}
	return store.SlotRecord{First: first, Last: last, Epoch: t[n].Epoch, Shard: t[n].Owner, State: uint8(t[n].Hold)}.Reason()
}
