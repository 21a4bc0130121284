package cluster

import (
	"context"
	"time"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/store"
)

// A restore or a quorum recovery may lose usage data. At that point there is no leader to commit a usage gap, so
// the loss is saved in the replicated settings, where it survives a crash or failover. The next leader then turns
// it into a usage gap.

// recordUsageGap converts any data loss recorded in the settings into a usage gap. On a recovered shard, that is
// postponed until the shard has verified its slots. An error stops the proposer.
func (p *proposer) recordUsageGap(ctx context.Context) error {
	g := p.g
	settings, shard := g.state.View().Settings, g.state.Shard()
	unverified := shard != nil && shard.Unverified
	if settings.Loss == (gap.Loss{}) || unverified {
		return nil
	}
	add := func(tx *engine.Tx) { engine.GapsOf(tx).AddLoss(settings.Loss) }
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
