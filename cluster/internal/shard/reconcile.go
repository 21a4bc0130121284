package shard

import (
	"context"
	"slices"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// reconcile is the leader's control loop. On the first shard it updates the list of shards and ends the plan; on the others
// it pulls the catalog. Each round starts from the committed state, so the next one retries what fails.
func (co *Coordinator) reconcile(ctx context.Context) {
	begun := time.Now()
	var failing error
	var checked *state.Table // needed no repair; another is made whenever any shard's slots change
	for sleep(ctx, co.pollInterval()/2) {
		s := co.state.Shard()
		if s == nil || co.peers.table() == nil {
			continue
		}
		round, cancel := context.WithTimeout(ctx, rpc.Timeout)
		if s.First() {
			co.syncMembers(round, s)
			co.finishPlan(round, s)
		} else if co.peers.leaderOf(store.FirstShard).Why == "" {
			was := failing
			failing = co.pullCatalog(round, co.peers.reportOf(store.FirstShard).Version)
			if failing != nil && was == nil && ctx.Err() == nil {
				co.log.Warn("this shard lacks changes of the policies; it keeps trying", "error", failing)
			}
		}
		// After a recovery, shards that the first one has forgotten get time to call.
		if all := co.peers.table(); (s.Unverified && (!s.First() || time.Since(begun) > co.deliveryTimeout())) || (!s.Unverified && all != checked) {
			if co.repairSlots(round) {
				checked = all
			}
		}
		cancel()
	}
}

// syncMembers keeps the nodes of all shards in the catalog, for nodes that restart. It also lists shards again that a
// quorum recovery has lost; polls then find their nodes.
func (co *Coordinator) syncMembers(ctx context.Context, s *state.Shard) {
	called := int(co.peers.highestCaller.Load())
	update := func(c *state.Catalog) (changed bool, _ error) {
		for ; c.LastID < called; changed = true { // those before the caller may be down
			c.LastID++
			c.Members = append(c.Members, state.ShardMember{ID: c.LastID})
		}
		for i := range c.Members {
			m := &c.Members[i]
			if r := co.peers.reportOf(m.ID); r.Leads && (r.Cluster != m.Cluster || !slices.Equal(r.servers(), m.Nodes)) {
				m.Cluster, m.Nodes, m.Recoveries, changed = r.Cluster, r.servers(), r.Recoveries, true
			}
		}
		return changed, nil
	}
	if changed, _ := update(s.Catalog.Clone()); changed {
		_ = co.editCatalog(ctx, update)
	}
}

// repairSlots repairs this shard's slots if other shards know of moves that it does not. That happens only after a
// quorum recovery, or to a shard that comes back after it was removed as lost. It reports whether the shard is verified and
// needed no repair.
func (co *Coordinator) repairSlots(ctx context.Context) (clean bool) {
	s := co.state.Shard()
	if s.Unverified {
		// With an old catalog, the list of shards may be incomplete.
		if _, err := co.peers.pollAll(ctx, s.Catalog.Members, false); err != nil || co.peers.reportOf(store.FirstShard).Version > s.Catalog.Version {
			return false
		}
	}
	polled := s.Catalog.Version
	all := co.peers.table()
	if e := repairs(s, all); e.Slots == nil && !e.Verified {
		return !s.Unverified
	}
	var e state.ShardEdit
	err := co.host.EditShard(ctx, func(s *state.Shard, _ Entry) (*state.ShardEdit, error) {
		// A newer catalog may list shards that were not polled, so it voids the verification.
		e = repairs(s, all)
		if (e.Slots == nil && !e.Verified) || (s.Unverified && s.Catalog.Version != polled) {
			e = state.ShardEdit{}
			return nil, nil
		}
		return &e, nil
	})
	if err == nil && e.Slots != nil {
		co.log.Error("this shard had forgotten moves of slots: it gives up those that others have, and those that nobody has start with what is left of their keys",
			"first", e.Slots[0].First, "last", e.Slots[len(e.Slots)-1].Last)
	}
	return false
}

// repairs compares a shard's slots with the newest records of all shards, which must have been read before s.
func repairs(s *state.Shard, all *state.Table) (e state.ShardEdit) {
	e.Verified = s.Unverified
	// Only a shard that is being verified has heard from all others.
	verifying := s.Unverified && s.Catalog.Member(s.ID) != nil
	removed := func(id uint16) bool {
		return verifying && int(id) <= s.Catalog.LastID && s.Catalog.Member(int(id)) == nil
	}
	for n, is := range s.Slots {
		best := all[n]
		mine := int(best.Owner) == s.ID
		switch {
		case removed(best.Owner) && (best.Settled() || best == is), verifying && best == is && is.Hold == state.Incoming:
			// The only other shard that knew of the last move has been removed. All live shards have reported, and none
			// has a newer record, so none decides on the slot and it can be claimed. The epoch skips one that the
			// removed shard may have sealed, and the ID breaks a tie between two shards that were recovered.
			e.Slots.Add(uint16(n), state.Slot{Epoch: best.Epoch + 2 + uint32(s.ID), Owner: uint16(s.ID), Hold: state.Owned})
		case is.Hold == state.Sealed && !removed(is.Owner):
			// Nothing is decided on a sealed slot, and the move loop finishes it.
		case best.Epoch < is.Epoch, best.Epoch == is.Epoch && is.Hold != state.Incoming:
			// This shard has its part of the newest move, so it has forgotten nothing.
		case mine && best.Hold == state.Absent:
			// The source has dropped the slot, which it does only after this shard has confirmed that it owns it.
			best.Hold = state.Owned
			e.Slots.Add(uint16(n), best)
		case is.Hold == state.Absent, mine && is.Hold == state.Incoming:
			// This shard does not decide on the slot. If it is the target, the source still has the keys and repeats the copy.
		case !mine && (best.Settled() || (best.Hold == state.Incoming && is.Hold == state.Owned && best.Epoch == is.Epoch+1)):
			// This shard has forgotten a seal: another one owns the slot, or is receiving it from here. Sealing again
			// stops the decisions here. The move loop does the rest, and a target that decides already ignores the copy.
			best.Hold = state.Sealed
			e.Slots.Add(uint16(n), best)
		default:
			// The slot is in a move between other shards, or on its way back. Its owner is known when that has ended.
			e.Verified = false
		}
	}
	return e
}
