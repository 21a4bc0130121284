package cluster

import (
	"context"
	"errors"
	"reflect"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// Leads reports whether this node decides for its group. Unlike Status, it takes no lock.
func (g *Group) Leads() bool { return g.term.Load() != 0 }

// isElected reports whether Raft has made this node its leader. The node may not decide yet.
func (g *Group) isElected() bool { return g.raft.State() == raft.Leader }

func (g *Group) isElectedIn(term uint64) bool { return g.raft.CurrentTerm() == term && g.isElected() }

// watchLeader is the goroutine that learns from Raft who leads, and starts and ends leading. Raft waits until
// we have read notify, so leading runs in a goroutine of its own, which first waits for the end of the
// previous leadership.
func (g *Group) watchLeader(observations <-chan raft.Observation, notify <-chan bool) {
	stop, turn := func() {}, make(chan struct{}, 1)
	for {
		select {
		case <-g.ctx.Done():
			return
		case <-observations:
			g.updateRoute()
			g.failover.NoteChange()
		case leads := <-notify:
			stop()
			if !leads {
				continue
			}
			ctx, cancel := context.WithCancel(g.ctx)
			stop = cancel
			g.leads.Go(func() {
				turn <- struct{}{}
				defer func() { <-turn }()
				g.runLeaderLoop(ctx)
			})
		}
	}
}

// retryPause is the time before we try again to lead in the same leadership.
const retryPause = 20 * time.Millisecond

// runLeaderLoop leads until ctx ends, or Raft says that another node leads. Whenever the outcome of an entry is
// unknown, it starts again with a barrier. After a barrier, every entry has been applied or never will be.
func (g *Group) runLeaderLoop(ctx context.Context) {
	g.acks.recordLeadershipStart()
	watching, stop := context.WithCancel(ctx)
	defer stop()
	g.readers.Go(func() { g.progress.watchForStall(watching, g) })
	for ctx.Err() == nil && g.raft.State() == raft.Leader {
		err := g.leadOnce(ctx)
		g.term.Store(0)
		g.updateRoute()
		if err != nil && ctx.Err() == nil && !errors.Is(err, errDeposed) {
			g.log.Debug("leading is interrupted", "error", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(retryPause):
		}
	}
}

// leadOnce prepares to lead, and decides until something goes wrong. A leadership lasts one term, so the
// barrier counts only if the term is the same before and after it.
func (g *Group) leadOnce(ctx context.Context) error {
	term := g.raft.CurrentTerm()
	if err := g.awaitFuture(g.raft.Barrier(enqueueTimeout)); err != nil {
		return err
	}
	if !g.isElectedIn(term) {
		return errDeposed
	}
	clock, err := g.clock.startLeaderClock(ctx, term)
	if err != nil {
		return err
	}
	if g.bugs.Has(seeded.NoReceipts) {
		dropReceipts(g.cfg.Keyspace)
	}
	last := g.state.View().Last
	overlay := g.cfg.Keyspace.NewOverlay()
	overlay.MaxSize = maxEntryBytes
	p := &proposer{g: g, term: term, clock: clock, overlay: overlay, loggedTime: g.cfg.Keyspace.Latest()}
	if last.Term == term {
		p.n = last.N
	}
	if err := p.proposeInitialEntries(); err != nil {
		return err
	}
	if g.cfg.Begin != nil && g.state.Shard().First() {
		first := &pendingBatch{batch: &store.Batch{Done: func(*store.Batch) {}}, run: g.cfg.Begin, arrived: time.Now()}
		if _, err := p.runRound(ctx, []*pendingBatch{first}); err != nil {
			return err
		}
	}
	if err := p.recordUsageGap(ctx); err != nil {
		return err
	}
	// The last leader may have been lost before it could add the entry that follows a change of policies.
	if g.calls != nil {
		if err := p.propose(state.Effects, nil); err != nil {
			return err
		}
	}
	g.caughtUp.Store(true)
	g.term.Store(term)
	g.updateRoute()
	g.log.Info("this node is the leader", "term", term)
	serving, cancel := context.WithCancel(ctx)
	g.readers.Go(func() { g.maintainMembership(serving) })
	if g.siblings != nil {
		g.readers.Go(func() { g.shards.Lead(serving) })
	}
	err = p.serve(ctx)
	cancel()
	g.log.Info("this node is no longer the leader", "term", term)
	return err
}

// onStateChanged is called when a snapshot was restored, or the members have changed.
func (g *Group) onStateChanged() {
	g.cacheNewestSnapshotMeta()
	if g.isReady() {
		g.updateRoute()
	}
}

// proposeInitialEntries adds to the log what a new leader finds missing there: the settings of a new cluster, the state
// that it begins with, and what this node says about itself.
func (p *proposer) proposeInitialEntries() error {
	g := p.g
	v := g.state.View()
	if v.Settings.ClusterID == "" {
		if err := p.propose(state.SetSettings, state.Settings{ClusterID: g.currentClusterID(), Level: max(g.bootstrapLevel, 1)}); err != nil {
			return err
		}
	}
	if err := g.importState(p); err != nil {
		return err
	}
	if self := g.ownMemberRecord(); !reflect.DeepEqual(v.Members[string(g.id)], self) {
		return p.propose(state.SetMember, self)
	}
	return nil
}
