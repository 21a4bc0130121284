package cluster

import (
	"context"
	"errors"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
)

// This file commits changes of the slots and the catalog, on the proposer.

// shardStep is work of the shard coordinator that runs on the proposer, between two rounds. edit returns the change to
// commit, or nil; the entry gets the time now.
type shardStep struct {
	ctx  context.Context
	edit func(p *proposer, now int64) (*state.ShardEdit, error)
	done chan error
}

// runOnProposer passes an edit to the proposer, and waits for its outcome.
func (h shardHost) runOnProposer(ctx context.Context, edit func(p *proposer, now int64) (*state.ShardEdit, error)) error {
	if h.Term() == 0 {
		return errNoLeader
	}
	step := shardStep{ctx, edit, make(chan error, 1)}
	select {
	case h.g.steps <- step:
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

// handleShardStep runs a step of the shard coordinator, which may be the verification that a loss has waited for.
func (p *proposer) handleShardStep(ctx context.Context, step shardStep) error {
	if err := p.commitShardStep(step); err != nil {
		return err
	}
	return p.recordUsageGap(ctx)
}

// commitShardStep answers a step. An error ends the leadership.
func (p *proposer) commitShardStep(step shardStep) error {
	g := p.g
	if step.ctx.Err() != nil {
		step.done <- errAdminDeposed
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
			g.deadlines.self.recordProgress()
		}
		return err
	}
	if err = commit(p.encodeShardEntry(e, now)); err == nil || errors.Is(err, errNotApplied) {
		step.done <- toAdminError(err)
	} else {
		step.done <- &adminError{Text: "the leadership was lost before the change was committed", Unclear: true}
	}
	if err == nil && (e.Set != "" || e.Catalog != nil) {
		// A node that restarts alone knows an entry to be committed only by the next one: see replay.
		err = commit(p.appendEntryHeader(state.Effects, now, nil))
	}
	return err
}

// encodeShardEntry makes an entry of an edit and p.scripts. Effects may follow.
func (p *proposer) encodeShardEntry(e *state.ShardEdit, now int64) []byte {
	return p.scripts.Append(e.Append(p.appendEntryHeader(state.WithShard, now, nil)))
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
