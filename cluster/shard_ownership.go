package cluster

import (
	"context"
	"errors"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/cluster/internal/shard"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

// This file is the proposer's part of sharding. It runs a request only if the committed state gives this shard the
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

// writeLevel is the format level of the policies that a round may write. The catalog is copied to all shards, so the first
// one waits for the others. They all read what it has already, whether or not this leader has heard from them. unsure
// says that it has not, so the level may be higher.
func (g *Group) writeLevel(s *state.Shard) (level int, unsure bool) {
	level = g.state.Level()
	if s == nil || !s.First() {
		return level, false
	}
	others := g.shards.LowestLevel()
	if others >= level {
		return level, false
	}
	return min(level, max(others, store.ShardsLevel, g.cfg.Keyspace.PolicyLevel())), others == 0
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

// shardStep is work of the shard coordinator that runs on the proposer, between two rounds. edit returns the change to
// commit, or nil; the entry gets the time now.
type shardStep struct {
	ctx  context.Context
	edit func(p *proposer, now int64) (*state.ShardEdit, error)
	done chan error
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
	e, err := step.edit(p, now)
	if e == nil || err != nil {
		step.done <- err
		return nil
	}
	commit := func(data []byte) error {
		err := p.commitEntry(data, now)
		if err == nil { // steps go before requests, whose time must not run out behind a series of them
			g.deadlines.self.noteProgress()
		}
		return err
	}
	if err = commit(p.shardEntry(e, now)); err == nil || errors.Is(err, errNotApplied) {
		step.done <- outcome(err)
	} else {
		step.done <- &adminError{Text: "the leadership was lost before the change was committed", Unclear: true}
	}
	if err == nil && (e.Set != "" || e.Catalog != nil) {
		// A node that restarts alone knows an entry to be committed only by the next one: see replay.
		err = commit(p.entry(state.Effects, now, nil))
	}
	return err
}
