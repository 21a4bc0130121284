package shard

import (
	"context"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// repairSlots repairs this shard's slots if other shards report moves that this shard has no record of. That
// happens only after a quorum recovery, or to a shard that comes back after it was removed as lost. It reports
// whether the shard is verified and needed no repair.
func (co *Coordinator) repairSlots(ctx context.Context) (clean bool) {
	s := co.state.Shard()
	if s.Unverified {
		// Verification needs a report from every shard. It also needs the latest catalog, because an old catalog
		// may not list all shards.
		if _, err := co.peers.pollAll(ctx, s.Catalog.Members, false); err != nil || co.peers.lastReport(store.FirstShard).Version > s.Catalog.Version {
			return false
		}
	}
	polled := s.Catalog.Version
	all := co.peers.slotTable()
	if e := planSlotRepairs(s, all); e.Slots == nil && !e.Verified {
		return !s.Unverified
	}
	var e state.ShardEdit
	err := co.host.EditShard(ctx, func(s *state.Shard, _ Entry) (*state.ShardEdit, error) {
		// Plan again from the committed state. Abandon a verification if the catalog has changed, because it may
		// now list shards that were not polled.
		e = planSlotRepairs(s, all)
		if (e.Slots == nil && !e.Verified) || (s.Unverified && s.Catalog.Version != polled) {
			e = state.ShardEdit{}
			return nil, nil
		}
		return &e, nil
	})
	if err == nil && e.Slots != nil {
		co.log.Error("this shard's slot ownership was stale: it releases slots that other shards own, and claims unowned slots with any keys that remain",
			"first", e.Slots[0].First, "last", e.Slots[len(e.Slots)-1].Last)
	}
	return false
}

// planSlotRepairs returns the edit that repairs the slots of s. The table all holds the newest record of each slot
// across all shards. The edit is safe to commit only if that table was read before s.
func planSlotRepairs(s *state.Shard, all *state.Table) (e state.ShardEdit) {
	e.Verified = s.Unverified
	// Claim unowned slots only during the verification after a quorum recovery. At other times, reports from some
	// shards may be missing.
	verifying := s.Unverified && s.Catalog.Member(s.ID) != nil
	removed := func(id uint16) bool {
		return verifying && int(id) <= s.Catalog.LastID && s.Catalog.Member(int(id)) == nil
	}
	for n, rec := range s.Slots {
		best := all[n]
		mine := int(best.Owner) == s.ID
		switch {
		case removed(best.Owner) && (best.Settled() || best == rec), verifying && best == rec && rec.Hold == state.Incoming:
			// Claim the slot, because no shard serves it. The other shard in its last move has been removed, and no
			// live shard has reported a newer record.
			//
			// Adding 2 skips an epoch that the removed shard may have sealed. Adding the shard ID breaks a tie
			// between two recovered shards.
			e.Slots.Add(uint16(n), state.Slot{Epoch: best.Epoch + 2 + uint32(s.ID), Owner: uint16(s.ID), Hold: state.Owned})
		case rec.Hold == state.Sealed && !removed(rec.Owner):
			// A sealed slot serves no requests, and moveLoop will finish moving it.
		case best.Epoch < rec.Epoch, best.Epoch == rec.Epoch && rec.Hold != state.Incoming:
			// This shard's record reflects the latest move, so it needs no repair.
		case mine && best.Hold == state.Absent:
			// The source has dropped the slot, which proves that this shard had confirmed ownership.
			best.Hold = state.Owned
			e.Slots.Add(uint16(n), best)
		case rec.Hold == state.Absent, mine && rec.Hold == state.Incoming:
			// This shard does not serve the slot. If this shard is the target, the source still has the keys and
			// will repeat the copy.
		case !mine && (best.Settled() || (best.Hold == state.Incoming && rec.Hold == state.Owned && best.Epoch == rec.Epoch+1)):
			// This shard has lost the record of a seal: another shard owns the slot, or is receiving it from here.
			// Seal the slot again to stop serving it. moveLoop then finishes the move, and a target that already
			// owns the slot ignores the copy.
			best.Hold = state.Sealed
			e.Slots.Add(uint16(n), best)
		default:
			// The slot is moving between other shards, or back to this shard. Its owner is unknown until the move
			// ends.
			e.Verified = false
		}
	}
	return e
}
