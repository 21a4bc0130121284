package cluster

import (
	"context"
	"time"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// A restore or a quorum recovery may lose usage data. Both happen before there is a leader, so they only record the
// loss in the replicated settings. The next leader turns that record into a usage gap, so a crash or failover in
// between cannot lose it.

// recordUsageGap converts the data loss recorded in the settings, if any, into a usage gap. It does nothing until
// all nodes support policy.InvoiceLevel, or while a recovered shard is unverified. An error stops the proposer.
func (p *proposer) recordUsageGap(ctx context.Context) error {
	g := p.g
	settings, shard := g.state.View().Settings, g.state.Shard()
	unverified := shard != nil && shard.Unverified
	if settings.Loss == (gap.Loss{}) || settings.Level < policy.InvoiceLevel || unverified {
		return nil
	}
	add := func(tx *engine.Tx) { _ = engine.GapsOf(tx).AddLoss(settings.Loss) } // the required format level was checked above
	pb := &pendingBatch{batch: &store.Batch{Done: func(*store.Batch) {}}, run: add, onAnyShard: true, arrived: time.Now()}
	if _, err := p.runRound(ctx, []*pendingBatch{pb}); err != nil {
		return err
	}
	g.log.Warn("usage may be missing, so exports that cover the affected period fail until the gap is accepted: see stint gaps", "cause", string(settings.Loss.Cause))
	settings.Loss = gap.Loss{}
	return p.propose(state.SetSettings, settings)
}

// NoteLoss implements shard.Host.
func (h shardHost) NoteLoss(ctx context.Context, loss gap.Loss) error {
	if h.Term() == 0 {
		return errNoLeader
	}
	settings := h.g.state.View().Settings
	settings.Loss = settings.Loss.Join(loss)
	return h.g.propose(ctx, state.SetSettings, settings)
}
