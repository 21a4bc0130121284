package cluster

import (
	"context"
	"errors"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
)

// This file commits changes to slot ownership and to the catalog, on the proposer's goroutine.

// shardStep is a task of the shard coordinator that the proposer runs between two group commits. The edit function
// receives the timestamp of the next log entry, and returns the change to commit, or nil.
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

// handleShardStep commits a step of the shard coordinator, and then records any postponed usage gap. A recovered
// shard postpones its gap until its slots are verified, which this step may have done.
func (p *proposer) handleShardStep(ctx context.Context, step shardStep) error {
	if err := p.commitShardStep(step); err != nil {
		return err
	}
	return p.recordUsageGap(ctx)
}

// commitShardStep runs a step, commits its edit, and sends the result to step.done. A returned error stops the
// proposer.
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
		if err == nil { // steps take priority over requests, so count them as progress to keep waiting requests from timing out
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
		// Append an empty entry, so that a node restarting without a quorum can tell that the change was committed;
		// see provenCommitIndex.
		err = commit(p.appendEntryHeader(state.Effects, now, nil))
	}
	return err
}

// encodeShardEntry encodes a log entry that holds e and p.scripts. The caller may append a write set.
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
