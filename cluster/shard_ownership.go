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
	whyNoCatalog  = store.CauseOther.Reason("policies are changed on the first shard, and this node has not yet heard that there are several")
	whyUnverified = store.CauseOther.Reason(shard.WhyUnverified)
	whyBehind     = store.CauseBehind.Reason("")
)

// cutAtForeignSlot cuts a batch off before the first request that another shard must decide. If nothing is left, it returns why.
// slots is memory to reuse.
func (g *Group) cutAtForeignSlot(s *state.Shard, t *ticket, slots *[]uint16) (why store.Reason) {
	b := t.batch
	if t.run != nil && !t.onAnyShard && !s.First() {
		return whyNoCatalog
	}
	revision := g.cfg.Peers.revision()
	for i := 0; i < len(b.Requests) && why == noReason; i++ {
		if b.Requests[i].Cmd == scriptCmd {
			continue
		}
		var catalog bool
		*slots, catalog = g.cfg.Slots(&b.Requests[i], b.Prepare, (*slots)[:0])
		switch {
		case s.Unverified:
			why = whyUnverified
		case catalog && !s.First():
			why = whyNoCatalog
		case max(t.revision, g.cfg.Peers.matchedUnder(&b.Requests[i])) > revision && g.cfg.Peers.lacksPolicy(&b.Requests[i]) && !g.bugs.Has(seeded.NoRevisionWait):
			why = whyBehind
		}
		for _, n := range *slots {
			if is := s.Slots[n].Hold; why == noReason && is != state.Owned && (is != state.Sealed || !g.bugs.Has(seeded.NoSeal)) {
				why = moved(&s.Slots, n)
			}
		}
		if why != noReason && i > 0 && !b.Atomic {
			b.Requests = b.Requests[:i]
			return noReason
		}
	}
	return why
}

// admitRead is admit for a slow read that has run while the state went from before to after. Its slots must have been
// this shard's all the time.
func (g *Group) admitRead(before, after *state.Shard, t *ticket) (why store.Reason) {
	var slots []uint16
	if why := g.cutAtForeignSlot(after, t, &slots); why != noReason || before == nil {
		return why
	}
	for _, n := range slots {
		if before.Slots[n] != after.Slots[n] {
			return moved(&after.Slots, n)
		}
	}
	return noReason
}

// moved is the refusal for a slot. It tells of the neighbours too, which saves the router their refusals.
func moved(t *state.Table, n uint16) store.Reason {
	first, last := n, n
	for first > 0 && t[first-1] == t[n] {
		first--
	}
	for last < slot.Count-1 && t[last+1] == t[n] {
		last++
	}
	return store.SlotRecord{First: first, Last: last, Epoch: t[n].Epoch, Shard: t[n].Owner, State: uint8(t[n].Hold)}.Reason()
}
