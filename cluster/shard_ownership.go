package cluster

import (
	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/cluster/internal/shard"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

// This file is the ownership fence. The proposer runs a request only if the committed state gives this shard the
// request's slots. Ownership changes in entries of its own, between two rounds, so no decision straddles a change.

var (
	reasonNotFirstShard  = store.CauseOther.Reason("policies are changed on the first shard, and this node has not yet heard that there are several")
	reasonUnverified     = store.CauseOther.Reason(shard.WhyUnverified)
	reasonRevisionBehind = store.CauseBehind.Reason("")
)

// cutAtForeignSlot cuts a batch off before the first request that another shard must decide. If nothing is left, it returns why.
// slots is memory to reuse.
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

// checkReadOwnership is admit for a slow read that has run while the state went from before to after. Its slots must have been
// this shard's all the time.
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

// slotMovedReason is the refusal for a slot. It tells of the neighbours too, which saves the router their refusals.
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
