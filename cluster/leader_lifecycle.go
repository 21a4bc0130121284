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

// Leads reports whether this node is the leader of its Raft group and is serving requests. Unlike Status, it takes
// no lock.
func (g *Group) Leads() bool { return g.term.Load() != 0 }

// isElected reports whether this node is the Raft leader, even if it is not serving requests yet.
func (g *Group) isElected() bool { return g.raft.State() == raft.Leader }

func (g *Group) isElectedIn(term uint64) bool { return g.raft.CurrentTerm() == term && g.isElected() }

// watchLeader is the goroutine that follows Raft's leadership changes, and starts and cancels runLeaderLoop. It
// must not block, because Raft waits until notify is read. So each runLeaderLoop gets its own goroutine, which
// first waits for the previous loop to exit.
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

// retryPause is the delay between retries or polls, for example before serveAsLeader runs again or a batch is resent.
const retryPause = 20 * time.Millisecond

// runLeaderLoop acts as the leader until ctx is canceled or leadership is lost. Whenever an entry's outcome is
// unknown, it starts over with a barrier, after which every earlier entry has either been applied or never will be.
func (g *Group) runLeaderLoop(ctx context.Context) {
	g.acks.recordLeadershipStart()
	g.progress.late.Store(0)
	watching, stop := context.WithCancel(ctx)
	defer stop()
	g.readers.Go(func() { g.progress.watchForStall(watching, g) })
	for ctx.Err() == nil && g.raft.State() == raft.Leader {
		err := g.serveAsLeader(ctx)
		g.term.Store(0)
		g.updateRoute()
		if err != nil && ctx.Err() == nil && !errors.Is(err, errDeposed) {
			g.log.Debug("the leader loop was interrupted by an error", "error", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(retryPause):
		}
	}
}

// serveAsLeader commits a barrier, sets up the proposer, and serves batches until an error occurs. The barrier is valid
// only if the term is the same before and after it.
func (g *Group) serveAsLeader(ctx context.Context) error {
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
	// Append an empty entry, in case the previous leader failed right after a policy change. At a restart,
	// replayLog applies a change only if another proposal follows it (see provenCommitIndex).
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
	g.pacer.Start(serving)
	g.readers.Go(func() { g.maintainMembership(serving) })
	if g.siblings != nil {
		g.readers.Go(func() { g.shards.Lead(serving) })
	}
	err = p.serve(ctx)
	cancel()
	g.log.Info("this node is no longer the leader", "term", term)
	return err
}

// onStateChanged is called after a snapshot is restored, and after a change to cluster metadata such as the members
// or settings.
func (g *Group) onStateChanged() {
	g.cacheNewestSnapshotMeta()
	if g.isReady() {
		g.updateRoute()
	}
}

// proposeInitialEntries runs on a new leader. It commits the cluster's settings if they are missing or below
// store.BaseLevel, any pending import, and this node's member record if it has changed.
func (p *proposer) proposeInitialEntries() error {
	g := p.g
	v := g.state.View()
	if v.Settings.Level < store.BaseLevel {
		if err := p.proposeBaseLevel(v.Settings); err != nil {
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
