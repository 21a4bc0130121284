package shard

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

// A rebalance is driven by a plan in the catalog, which assigns an owner to each slot. Each shard's leader moves
// its own slots as planned. The first shard's leader ends the rebalance when all slots have moved.

// tokenLease is how long an operator keeps exclusive control of a rebalance after polling its progress.
const tokenLease = 3 * time.Second

// rebalanceWatcher is this leader's record of the operator who is polling the rebalance. It is guarded by
// adminLock.
type rebalanceWatcher struct {
	store.Rebalance
	seen    time.Time
	planned uint64 // catalog version that introduced the watched plan (Catalog.Planned), or 0
}

// Rebalance starts the rebalance r, or reports its progress if it is already running. It does not wait for the
// moves.
func (co *Coordinator) Rebalance(r store.Rebalance) (p store.Progress, err error) {
	if r.Remove == store.FirstShard { // checked locally, because the first shard may be down
		return p, errRemoveFirst
	}
	err = co.callFirstShard(opRebalance, r, &p)
	return p, err
}

// StopRebalance drops the rebalance plan. Slots that are already sealed still finish moving.
func (co *Coordinator) StopRebalance() error { return co.callFirstShard(opStop, none{}, nil) }

var (
	errNoShards    = rpc.Errorf("this cluster has one shard: add another with stint shards add")
	errRemoveFirst = rpc.Errorf("shard 1 has the catalog, so it cannot be removed: replace its nodes, or restore a backup if all are lost")
)

func (co *Coordinator) serveStopRebalance(ctx context.Context, _ none) (none, error) {
	release, err := co.lockAdmin(ctx)
	if err != nil {
		return none{}, err
	}
	defer release()
	if co.state.Shard() == nil {
		return none{}, errNoShards
	}
	if err := co.editCatalog(ctx, func(c *state.Catalog) (bool, error) { return dropRebalancePlan(c), nil }); err != nil {
		return none{}, err
	}
	_, _ = co.serveDeliverCatalog(ctx, none{}) // on failure, delivery continues in the background
	return none{}, nil
}

// dropRebalancePlan removes the plan from c, and reports whether c had a plan.
func dropRebalancePlan(c *state.Catalog) (dropped bool) {
	dropped, c.Plan = c.Plan != nil, nil
	c.Stopped = c.Stopped || dropped
	for i := range c.Members {
		c.Members[i].Leaving = false
	}
	return dropped
}

func (co *Coordinator) serveRebalance(ctx context.Context, r store.Rebalance) (p store.Progress, err error) {
	release, err := co.lockAdmin(ctx)
	if err != nil {
		return p, err
	}
	defer release()
	s, o := co.state.Shard(), &co.watcher
	if s == nil {
		return p, errNoShards
	}
	c := &s.Catalog
	leaving := 0
	if i := slices.IndexFunc(c.Members, func(m state.ShardMember) bool { return m.Leaving }); i >= 0 {
		leaving = c.Members[i].ID
	}
	watched := time.Since(o.seen) < tokenLease
	switch again := watched && o.Rebalance == r && o.planned == c.Planned && o.planned != 0; {
	case c.Stopped && c.Watcher == r.Token && !r.Lost: // tell the operator that the rebalance was stopped; otherwise this poll would start a new one
		*o = rebalanceWatcher{}
		err := co.editCatalog(ctx, func(c *state.Catalog) (bool, error) { c.Stopped = false; return true, nil })
		return p, cmp.Or(err, rpc.Errorf("%s", store.CauseRebalanceStopped.Reason("")))
	case again && c.Plan == nil: // the plan that this operator has watched is finished
		*o = rebalanceWatcher{}
		return store.Progress{Moved: c.Moves, Total: c.Moves, Done: true}, nil
	case r.Remove == store.FirstShard:
		return p, errRemoveFirst
	case r.Remove < 0 || r.Remove > c.LastID || (r.Remove == 0 && r.Lost):
		return p, rpc.Errorf("there is no shard %d: stint shards list shows them", r.Remove)
	case r.Remove != 0 && c.Member(r.Remove) == nil: // removed already, so a retry succeeds
		return store.Progress{Done: true}, nil
	case r.Lost:
		return store.Progress{Done: true}, co.removeLostShard(ctx, r.Remove)
	case c.Plan != nil && leaving != r.Remove && leaving != 0:
		return p, rpc.Errorf("shard %d is being removed: wait for that, or stop it with stint shards rebalance --stop", leaving)
	case c.Plan != nil && leaving != r.Remove:
		return p, rpc.Errorf("a rebalance is running: wait for it, or stop it with stint shards rebalance --stop")
	case c.Plan != nil && watched && o.Token != r.Token:
		return p, rpc.Errorf("%s", store.CauseRebalanceBusy.Reason(""))
	case c.Plan == nil:
		if planned, err := co.startRebalance(ctx, r.Remove, r.Token); !planned {
			return store.Progress{Done: err == nil}, err
		}
		c = &co.state.Shard().Catalog
	case c.Watcher != r.Token: // the previous operator's lease has expired, or was granted by a former leader
		if err := co.editCatalog(ctx, func(c *state.Catalog) (bool, error) { c.Watcher = r.Token; return true, nil }); err != nil {
			return p, err
		}
	}
	*o = rebalanceWatcher{Rebalance: r, seen: time.Now(), planned: c.Planned}
	p.Total, p.Moved = c.Moves, max(0, c.Moves-countMisplacedSlots(c.Plan, co.peers.slotTable()))
	for _, shard := range co.Map().Shards {
		if reason := cmp.Or(shard.Down, shard.Stalled); reason != "" && p.Stalled == "" {
			p.Stalled = fmt.Sprintf("shard %d: %s", shard.ID, reason)
		}
	}
	return p, nil
}

// countMisplacedSlots counts the slots that have not finished moving to their planned owner.
func countMisplacedSlots(plan state.Runs, t *state.Table) (n int) {
	for i, want := range plan.All {
		if t[i].Owner != want.Owner || !t[i].Settled() {
			n++
		}
	}
	return n
}

// startRebalance checks that every shard can accept its share of the slots, and commits a plan unless there is
// nothing to do.
func (co *Coordinator) startRebalance(ctx context.Context, remove int, token string) (planned bool, err error) {
	members := co.state.Shard().Catalog.Members
	reports, err := co.peers.pollAll(ctx, members, false)
	if err != nil {
		return false, rpc.Errorf("slots cannot be moved while a shard is down; start it, or discard its keys with stint shards remove --lost: %v", err)
	}
	var staying []uint16
	var used int64
	for _, r := range reports {
		used += r.Memory
		if r.ID != remove {
			staying = append(staying, uint16(r.ID))
		}
	}
	now := co.peers.slotTable()
	plan, gains := planBalancedSlots(now, staying)
	moves := countMisplacedSlots(plan, now)
	if moves == 0 && remove == 0 {
		return false, nil
	}
	for _, id := range staying {
		if gains[id] > 0 {
			err = cmp.Or(err, co.checkMoveTarget(ctx, int(id), used/slot.Count*int64(gains[id])))
		}
	}
	if err != nil {
		return false, err
	}
	err = co.editCatalog(ctx, func(c *state.Catalog) (bool, error) {
		if c.Plan != nil || len(c.Members) != len(members) {
			return false, rpc.Errorf("the shard list or rebalance plan was changed concurrently: try again")
		}
		c.Plan, c.Moves, c.Planned, c.Watcher, c.Stopped = plan, moves, c.Version+1, token, false
		if m := c.Member(remove); m != nil {
			m.Leaving = true
		}
		return true, nil
	})
	if err == nil {
		co.log.Info("a rebalance begins", "slots", moves, "shards", len(staying))
	}
	return err == nil, err
}

// planBalancedSlots distributes the slots evenly over the shards. To minimize moves, each shard keeps its current
// slots up to its share. gains is the number of slots that each shard receives.
func planBalancedSlots(current *state.Table, shards []uint16) (plan state.Runs, gains map[uint16]int) {
	capacity := map[uint16]int{}
	for i, id := range shards {
		capacity[id] = (slot.Count + len(shards) - 1 - i) / len(shards)
	}
	var owners [slot.Count]uint16
	for n, rec := range current {
		if capacity[rec.Owner] > 0 {
			owners[n] = rec.Owner
			capacity[rec.Owner]--
		}
	}
	gains = map[uint16]int{}
	for n, owner := range owners {
		if owner == 0 {
			owner = shards[slices.IndexFunc(shards, func(id uint16) bool { return capacity[id] > gains[id] })]
			gains[owner]++
		}
		plan.Add(uint16(n), state.Slot{Owner: owner})
	}
	return plan, gains
}

// finishRebalanceIfDone ends the rebalance once every shard has received the plan and reports exactly its planned
// slots.
func (co *Coordinator) finishRebalanceIfDone(ctx context.Context, s *state.Shard) {
	c := &s.Catalog
	if c.Plan == nil {
		return
	}
	var owned state.Table
	for _, m := range c.Members {
		r := co.peers.lastReport(m.ID)
		if r.Version < c.Planned { // the shard may still seal slots under an earlier plan
			return
		}
		for n, rec := range r.Slots.All {
			if rec.Hold == state.Sealed || rec.Hold == state.Incoming {
				return
			} else if rec.Hold == state.Owned && isNewerRecord(rec, owned[n]) {
				owned[n] = rec
			}
		}
	}
	if countMisplacedSlots(c.Plan, &owned) > 0 {
		return
	}
	planned := c.Planned
	err := co.editCatalog(ctx, func(c *state.Catalog) (bool, error) {
		if c.Plan == nil || c.Planned != planned {
			return false, rpc.ErrDeposed
		}
		c.Plan, c.Members = nil, slices.DeleteFunc(c.Members, func(m state.ShardMember) bool { return m.Leaving })
		return true, nil
	})
	if err == nil {
		co.log.Info("the rebalance is done", "slots", c.Moves)
		_, _ = co.serveDeliverCatalog(ctx, none{}) // on failure, delivery continues in the background
	}
}
