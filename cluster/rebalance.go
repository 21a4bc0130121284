package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

// A rebalance is a plan in the catalog: an owner for each slot. Each shard's leader moves its own slots towards it,
// and the first shard's ends it when all have arrived.

// tokenHolds is how long an operator who has asked for the progress keeps others out.
const tokenHolds = 3 * time.Second

// operator is who watches the rebalance, as this leader knows. It belongs to the holder of Group.admins.
type operator struct {
	store.Rebalance
	seen    time.Time
	planned uint64 // Catalog.Planned of the plan that it watches; 0: none
}

// Rebalance begins a rebalance, or reports the progress of the same one. It does not wait for the moves.
func (g *Group) Rebalance(r store.Rebalance) (p store.Progress, err error) {
	if r.Remove == store.FirstShard { // it may be down
		return p, errRemoveFirst
	}
	err = g.askFirst(opRebalance, r, &p)
	return p, err
}

// StopRebalance drops the plan. Slots that are sealed still arrive.
func (g *Group) StopRebalance() error { return g.askFirst(opStop, none{}, nil) }

var (
	errNoShards    = refuse("this cluster has one shard: add another with stint shards add")
	errRemoveFirst = refuse("shard 1 has the catalog, so it cannot be removed: replace its nodes, or restore a backup if all are lost")
)

func (g *Group) serveStop(ctx context.Context, _ none) (none, error) {
	release, err := g.takeAdminTurn(ctx)
	if err != nil {
		return none{}, err
	}
	defer release()
	if g.state.Shard() == nil {
		return none{}, errNoShards
	}
	if err := g.editCatalog(ctx, func(c *state.Catalog) (bool, error) { return dropPlan(c), nil }); err != nil {
		return none{}, err
	}
	_, _ = g.serveDeliver(ctx, none{}) // it goes on
	return none{}, nil
}

// dropPlan reports whether there was one.
func dropPlan(c *state.Catalog) (dropped bool) {
	dropped, c.Plan = c.Plan != nil, nil
	c.Stopped = c.Stopped || dropped
	for i := range c.Members {
		c.Members[i].Leaving = false
	}
	return dropped
}

func (g *Group) serveRebalance(ctx context.Context, r store.Rebalance) (p store.Progress, err error) {
	release, err := g.takeAdminTurn(ctx)
	if err != nil {
		return p, err
	}
	defer release()
	s, o := g.state.Shard(), &g.operator
	if s == nil {
		return p, errNoShards
	}
	c := &s.Catalog
	leaving := 0
	if i := slices.IndexFunc(c.Members, func(m state.ShardMember) bool { return m.Leaving }); i >= 0 {
		leaving = c.Members[i].ID
	}
	watched := time.Since(o.seen) < tokenHolds
	switch again := watched && o.Rebalance == r && o.planned == c.Planned && o.planned != 0; {
	case c.Stopped && c.Watcher == r.Token && !r.Lost: // its next poll must not begin another
		*o = operator{}
		err := g.editCatalog(ctx, func(c *state.Catalog) (bool, error) { c.Stopped = false; return true, nil })
		return p, cmp.Or(err, refuse("%s", store.CauseRebalanceStopped.Reason("")))
	case again && c.Plan == nil:
		*o = operator{}
		return store.Progress{Moved: c.Moves, Total: c.Moves, Done: true}, nil
	case r.Remove == store.FirstShard:
		return p, errRemoveFirst
	case r.Remove < 0 || r.Remove > c.LastID || r.Remove == 0 && r.Lost:
		return p, refuse("there is no shard %d: stint shards list shows them", r.Remove)
	case r.Remove != 0 && c.Member(r.Remove) == nil:
		return store.Progress{Done: true}, nil
	case r.Lost:
		return store.Progress{Done: true}, g.removeLost(ctx, r.Remove)
	case c.Plan != nil && leaving != r.Remove && leaving != 0:
		return p, refuse("shard %d is being removed: wait for that, or stop it with stint shards rebalance --stop", leaving)
	case c.Plan != nil && leaving != r.Remove:
		return p, refuse("a rebalance is running: wait for it, or stop it with stint shards rebalance --stop")
	case c.Plan != nil && watched && o.Token != r.Token:
		return p, refuse("%s", store.CauseRebalanceBusy.Reason(""))
	case c.Plan == nil:
		if planned, err := g.plan(ctx, r.Remove, r.Token); !planned {
			return store.Progress{Done: err == nil}, err
		}
		c = &g.state.Shard().Catalog
	case c.Watcher != r.Token:
		if err := g.editCatalog(ctx, func(c *state.Catalog) (bool, error) { c.Watcher = r.Token; return true, nil }); err != nil {
			return p, err
		}
	}
	*o = operator{Rebalance: r, seen: time.Now(), planned: c.Planned}
	p.Total, p.Moved = c.Moves, max(0, c.Moves-misplaced(c.Plan, g.peers.table()))
	for _, shard := range g.Shards().Shards {
		if why := cmp.Or(shard.Down, shard.Stalled); why != "" && p.Stalled == "" {
			p.Stalled = fmt.Sprintf("shard %d: %s", shard.ID, why)
		}
	}
	return p, nil
}

// misplaced counts the slots that have not arrived where a plan wants them.
func misplaced(plan state.Runs, t *state.Table) (n int) {
	for i, want := range plan.All {
		if t[i].Owner != want.Owner || !t[i].Settled() {
			n++
		}
	}
	return n
}

// plan checks that all shards can take their part, and stores a plan unless there is nothing to do.
func (g *Group) plan(ctx context.Context, remove int, token string) (planned bool, err error) {
	members := g.state.Shard().Catalog.Members
	reports, err := g.peers.pollAll(ctx, members, false)
	if err != nil {
		return false, refuse("no slot is moved while a shard is down; start it, or give its keys up with stint shards remove --lost: %v", err)
	}
	var staying []uint16
	var used int64
	for _, r := range reports {
		if used += r.Memory; r.ID != remove {
			staying = append(staying, uint16(r.ID))
		}
	}
	now := g.peers.table()
	plan, gains := spread(now, staying)
	moves := misplaced(plan, now)
	if moves == 0 && remove == 0 {
		return false, nil
	}
	for _, id := range staying {
		if gains[id] > 0 {
			err = cmp.Or(err, g.checkTarget(ctx, int(id), used/slot.Count*int64(gains[id])))
		}
	}
	if err != nil {
		return false, err
	}
	err = g.editCatalog(ctx, func(c *state.Catalog) (bool, error) {
		if c.Plan != nil || len(c.Members) != len(members) {
			return false, refuse("the shards have changed at the same moment: try again")
		}
		c.Plan, c.Moves, c.Planned, c.Watcher, c.Stopped = plan, moves, c.Version+1, token, false
		if m := c.Member(remove); m != nil {
			m.Leaving = true
		}
		return true, nil
	})
	if err == nil {
		g.log.Info("a rebalance begins", "slots", moves, "shards", len(staying))
	}
	return err == nil, err
}

// spread gives the shards equal numbers of slots, with as few moves as possible. gains counts those by target.
func spread(now *state.Table, shards []uint16) (plan state.Runs, gains map[uint16]int) {
	room := map[uint16]int{}
	for i, id := range shards {
		room[id] = (slot.Count + len(shards) - 1 - i) / len(shards)
	}
	var owners [slot.Count]uint16
	for n, is := range now {
		if room[is.Owner] > 0 {
			owners[n] = is.Owner
			room[is.Owner]--
		}
	}
	gains = map[uint16]int{}
	for n, owner := range owners {
		if owner == 0 {
			owner = shards[slices.IndexFunc(shards, func(id uint16) bool { return room[id] > gains[id] })]
			gains[owner]++
		}
		plan.Add(uint16(n), state.Slot{Owner: owner})
	}
	return plan, gains
}

// finishPlan ends the rebalance once every shard, knowing the plan, has reported exactly its part of it.
func (g *Group) finishPlan(ctx context.Context, s *state.Shard) {
	c := &s.Catalog
	if c.Plan == nil {
		return
	}
	var owned state.Table
	for _, m := range c.Members {
		r := g.peers.reportOf(m.ID)
		if r.Version < c.Planned {
			return
		}
		for n, is := range r.Slots.All {
			if is.Hold == state.Sealed || is.Hold == state.Incoming {
				return
			} else if is.Hold == state.Owned && newer(is, owned[n]) {
				owned[n] = is
			}
		}
	}
	if misplaced(c.Plan, &owned) > 0 {
		return
	}
	planned := c.Planned
	err := g.editCatalog(ctx, func(c *state.Catalog) (bool, error) {
		if c.Plan == nil || c.Planned != planned {
			return false, errNotDone
		}
		c.Plan, c.Members = nil, slices.DeleteFunc(c.Members, func(m state.ShardMember) bool { return m.Leaving })
		return true, nil
	})
	if err == nil {
		g.log.Info("the rebalance is done", "slots", c.Moves)
		_, _ = g.serveDeliver(ctx, none{}) // it goes on
	}
}
