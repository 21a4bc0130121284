package shard

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

// removeLostShard reassigns the slots of a permanently lost shard, and removes the shard from the catalog. It is
// safe to retry.
func (co *Coordinator) removeLostShard(ctx context.Context, lost int) error {
	if _, err := co.peers.poll(ctx, lost, false); err == nil {
		return rpc.Errorf("shard %d answers, so it is not lost: remove it without --lost, which keeps its keys", lost)
	} else if !co.peers.leaderOf(lost).Down {
		return &rpc.Error{Text: fmt.Sprintf("shard %d may not be lost: it could still be electing a leader", lost), NoLead: true}
	}
	live := slices.DeleteFunc(slices.Clone(co.state.Shard().Catalog.Members), func(m state.ShardMember) bool { return m.ID == lost })
	// All other shards must reply, because an unreachable shard could own any of the slots.
	if _, err := co.peers.pollAll(ctx, live, false); err != nil {
		return rpc.Errorf("all other shards must answer: %v", err)
	}
	// Drop the plan on all shards first. No new move starts after that, so the next reports show every move in
	// progress.
	if err := co.editCatalog(ctx, func(c *state.Catalog) (bool, error) { return dropRebalancePlan(c), nil }); err != nil {
		return err
	}
	if err := co.deliverCatalogVersion(ctx, live, co.state.Shard().Catalog.Version); err != nil {
		return err
	}
	reports, err := co.peers.pollAll(ctx, live, false)
	if err != nil {
		return err
	}
	claims := assignOrphanedSlots(reports, co.peers.slotTable())
	err = forEachShard(live, func(_, id int) error { return co.callLeader(ctx, id, opClaim, claims[id], nil) })
	if err != nil {
		return err
	}
	co.log.Error("a lost shard is removed: the counters, bans and overrides of its keys are reset", "shard", lost)
	err = co.editCatalog(ctx, func(c *state.Catalog) (bool, error) {
		c.Members = slices.DeleteFunc(c.Members, func(m state.ShardMember) bool { return m.ID == lost })
		return true, nil
	})
	_, _ = co.serveDeliverCatalog(ctx, none{}) // on failure, delivery continues in the background
	_, _ = co.peers.pollAll(ctx, live, false)
	return err
}

// assignOrphanedSlots returns the orphaned slots, keyed by their new owner. A slot is orphaned if no live shard
// owns it and it is not moving between live shards. It goes to the shard that has its keys, or else to the first
// shard. known holds the newest record of each slot.
func assignOrphanedSlots(live []report, known *state.Table) map[int]state.Runs {
	alive := func(id uint16) bool {
		return slices.ContainsFunc(live, func(r report) bool { return r.ID == int(id) })
	}
	var best state.Table
	var holder [slot.Count]int
	for _, r := range live {
		for n, rec := range r.Slots.All {
			if isNewerRecord(rec, best[n]) {
				best[n], holder[n] = rec, 0
				if rec.Hold != state.Absent {
					holder[n] = r.ID
				}
			}
		}
	}
	claims := map[int]state.Runs{}
	for n, rec := range best {
		if rec.Epoch > 0 && alive(rec.Owner) && rec.Hold != state.Incoming {
			continue
		}
		// Raise the epoch by 2 to exceed any epoch of the lost shard, which may have sealed the slot one more time.
		id := cmp.Or(holder[n], store.FirstShard)
		runs := claims[id]
		runs.Add(uint16(n), state.Slot{Epoch: max(rec.Epoch, known[n].Epoch) + 2, Owner: uint16(id), Hold: state.Owned})
		claims[id] = runs
	}
	return claims
}

// serveClaimSlots takes over orphaned slots. A claim applies only if it raises the slot's epoch, so a late or
// repeated call changes nothing.
func (co *Coordinator) serveClaimSlots(ctx context.Context, slots state.Runs) (none, error) {
	if len(newerClaims(co.state.Shard(), slots)) == 0 {
		return none{}, nil
	}
	// Record the usage gap both before and after the claim. The first call covers a failure right after the claim,
	// because a retry would return early. The second covers a shard that had no slots, and so could not store a
	// gap.
	loss := gap.Loss{Cause: gap.LostShard}
	if err := co.host.NoteLoss(ctx, loss); err != nil {
		return none{}, err
	}
	err := co.host.EditShard(ctx, func(s *state.Shard, _ Entry) (*state.ShardEdit, error) {
		return &state.ShardEdit{Slots: newerClaims(s, slots)}, nil
	})
	if err != nil {
		return none{}, err
	}
	return none{}, co.host.NoteLoss(ctx, loss)
}

func newerClaims(s *state.Shard, slots state.Runs) (newer state.Runs) {
	for n, claim := range slots.All {
		if claim.Epoch > s.Slots[n].Epoch {
			newer.Add(n, claim)
		}
	}
	return newer
}
