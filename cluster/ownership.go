package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

// This file is the proposer's part of sharding. It runs a request only if the committed state gives this shard the
// request's slots. Ownership changes in entries of its own, between two rounds, so no decision straddles a change.

const whyUnverified = "its shard was recovered from a quorum loss, and decides again when it has compared its slots with all other shards"

var whyNoCatalog = store.CauseOther.Reason("policies are changed on the first shard, and this node has not yet heard that there are several")

// admit cuts a batch off before the first request that another shard must decide. If nothing is left, it returns why.
// slots is memory to reuse.
func (g *Group) admit(s *state.Shard, t *ticket, slots *[]uint16) (why store.Reason) {
	b := t.batch
	if t.run != nil && !s.First() {
		return whyNoCatalog
	}
	for i := 0; i < len(b.Requests) && why == noReason; i++ {
		if b.Requests[i].Cmd == scriptCmd {
			continue
		}
		var catalog bool
		*slots, catalog = g.cfg.Slots(&b.Requests[i], b.Prepare, (*slots)[:0])
		switch {
		case s.Unverified:
			why = store.CauseOther.Reason(whyUnverified)
		case catalog && !s.First():
			why = whyNoCatalog
		}
		for _, n := range *slots {
			if is := s.Slots[n].Hold; why == noReason && is != state.Owned && (is != state.Sealed || g.bug != bugNoSeal) {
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
	if why := g.admit(after, t, &slots); why != noReason || before == nil {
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

// catalogChange returns what this round changes in the catalog, or nil.
func (p *proposer) catalogChange() *state.CatalogChange {
	var keys [][]byte
	p.overlay.EachWritten(func(db uint8, key []byte) {
		if engine.InCatalog(db, key) {
			keys = append(keys, append([]byte{db}, key...))
		}
	})
	if keys == nil && !p.overlay.EditsPolicies() && p.scripts.Writes == 0 {
		return nil
	}
	return &state.CatalogChange{Policies: p.overlay.EditsPolicies(), Scripts: p.scripts.Writes > 0, Keys: keys}
}

// shardEntry makes an entry of an edit and p.scripts. Effects may follow.
func (p *proposer) shardEntry(e *state.ShardEdit, now int64) []byte {
	return p.scripts.Append(e.Append(p.entry(state.WithShard, now, nil)))
}

// editor returns the change to commit, or nil. It runs on the proposer while no entry is in flight, so s is the
// committed state; nil without shards. The entry gets the time now.
type editor func(p *proposer, s *state.Shard, now int64) (*state.ShardEdit, error)

type shardStep struct {
	ctx  context.Context
	edit editor
	done chan error
}

// editShard has the proposer commit an edit. One whose ctx has ended is not begun, so a goroutine of one leadership
// never acts in the next.
func (g *Group) editShard(ctx context.Context, edit editor) error {
	if g.term.Load() == 0 {
		return errNoLeader
	}
	step := shardStep{ctx, edit, make(chan error, 1)}
	select {
	case g.steps <- step:
	case <-ctx.Done():
		return errNoLeader
	}
	select {
	case err := <-step.done:
		return err
	case <-ctx.Done():
		return &adminError{Text: "the change was not committed in time", Unclear: true}
	}
}

// runStep answers a step. An error ends the leadership.
func (p *proposer) runStep(step shardStep) error {
	g := p.g
	if step.ctx.Err() != nil {
		step.done <- errNotDone
		return nil
	}
	now := p.clock.now(g.cfg.Keyspace.Latest())
	p.scripts = g.state.EditScripts()
	e, err := step.edit(p, g.state.Shard(), now)
	if e == nil || err != nil {
		step.done <- err
		return nil
	}
	if err = p.commit(p.shardEntry(e, now), now); err == nil || errors.Is(err, errNotApplied) {
		step.done <- outcome(err)
	} else {
		step.done <- &adminError{Text: "the leadership was lost before the change was committed", Unclear: true}
	}
	if err == nil && (e.Set != "" || e.Catalog != nil) {
		// A node that restarts alone knows an entry to be committed only by the next one: see replay.
		err = p.commit(p.entry(state.Effects, now, nil), now)
	}
	return err
}

// editCatalog commits a change of the list of shards or of the plan, on the first shard.
func (g *Group) editCatalog(ctx context.Context, change func(c *state.Catalog) (changed bool, err error)) error {
	return g.editShard(ctx, func(_ *proposer, s *state.Shard, _ int64) (*state.ShardEdit, error) {
		c := s.Catalog.Clone()
		if changed, err := change(c); !changed {
			return nil, err
		}
		return &state.ShardEdit{Catalog: c, Change: new(state.CatalogChange)}, nil
	})
}

// confirmLead returns nil if this node was the leader at some time during the call.
func (g *Group) confirmLead(ctx context.Context) error {
	if term := g.term.Load(); term == 0 || !g.confirm(ctx, term, time.Now()) {
		return errNoLeader
	}
	return nil
}

// leaderNow is the time of decisions on a node that leads or has led.
func (g *Group) leaderNow() int64 { return g.clock.Load().now(g.cfg.Keyspace.Latest()) }
