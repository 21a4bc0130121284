package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
)

// HandOver prepares for a shutdown. If this node is the leader, it transfers leadership to another voter, so that
// the cluster need not wait for an election. It returns at the latest when ctx is done. It also marks the node as
// stopping, so that a cluster with a members file will not promote it to voter.
func (g *Group) HandOver(ctx context.Context) {
	g.stopping.Store(true)
	// Checking Raft's state is not enough. A node that wins an election during Raft's shutdown stays in state
	// Leader, and a transfer would then hang.
	if ctx.Err() != nil || g.ctx.Err() != nil || g.failure() != nil || !g.isReady() || g.raft.State() != raft.Leader || len(peer.Voters(g.latestConfiguration())) < 2 {
		return
	}
	if err := g.transferLeadership(ctx, ""); err != nil {
		g.log.Warn("the leadership could not be handed over: the other nodes will hold an election after this node stops", "error", err)
	}
}

// transferLeadership transfers leadership to the named node, or to the fastest voter if node is empty. It
// pauses the proposer, because an entry in flight during the transfer would have an unknown outcome.
//
// The transfer starts only once the successor has every entry. Otherwise Raft would reject all writes while the
// successor catches up, and a second, overlapping transfer can make Raft reject writes permanently (hashicorp/raft
// issue 696).
func (g *Group) transferLeadership(ctx context.Context, node string) error {
	defer g.pacer.Suspend()()
	if node == "" {
		g.awaitRecentAcks(ctx)
	}
	// Check the successor's lag before pausing the proposer, so that naming a lagging node does not delay requests.
	near := func(a ack) bool { return !g.isCatchingUp(a) && a.match+promoteWithin >= g.raft.LastIndex() }
	if to, err := g.awaitSuccessor(ctx, node, near); err != nil || to.ID == g.id {
		return err
	}
	resume := make(chan struct{})
	defer close(resume)
	if err := g.pauseProposer(ctx, resume); err != nil {
		return err
	}
	return g.transferWhilePaused(ctx, node)
}

// transferWhilePaused is the part of transferLeadership during which the proposer must not run.
func (g *Group) transferWhilePaused(ctx context.Context, node string) error {
	defer g.pacer.Suspend()()
	to, err := g.awaitSuccessor(ctx, node, func(a ack) bool { return a.match == g.raft.LastIndex() })
	if err != nil {
		return err
	}
	select {
	case g.transferring <- struct{}{}:
	case <-g.ctx.Done():
		return errAdminDeposed
	case <-ctx.Done():
		return errTransferTimeout
	}
	done := make(chan error, 1)
	go func() {
		defer func() { <-g.transferring }()
		err := g.raft.LeadershipTransferToServer(to.ID, to.Address).Error()
		switch {
		case err == nil || isNotApplied(err):
		case !g.isElected():
			err = nil // Raft's timer has ended while this node was storing its successor's term
		default:
			// Mark the successor as unreachable until it responds again, because each failed transfer blocks
			// requests for an election timeout.
			g.acks.recordFailure(to.ID)
		}
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			return adminErrorf("the leadership was not handed over: %v", err)
		}
		return nil
	case <-ctx.Done():
		return errTransferTimeout
	}
}

var errTransferTimeout error = &adminError{Text: "the leadership was not handed over in time", Unclear: true}

// pauseProposer waits until the proposer has no entry in flight, and keeps it paused until resume is closed.
func (g *Group) pauseProposer(ctx context.Context, resume <-chan struct{}) error {
	for g.ctx.Err() == nil && g.raft.State() == raft.Leader {
		select {
		case g.pauses <- resume:
			return nil
		case <-ctx.Done():
			return errTransferTimeout
		case <-time.After(retryPause):
		}
	}
	return errAdminDeposed
}

// awaitSuccessor waits up to a quarter of an election timeout for the chosen successor to satisfy isCaughtUp.
// After that, a transfer without a named target takes a slower voter that does.
func (g *Group) awaitSuccessor(ctx context.Context, node string, isCaughtUp func(ack) bool) (raft.Server, error) {
	for end := time.Now().Add(g.cfg.ElectionTimeout / 4); ; {
		var preferred func(ack) bool
		expired := !time.Now().Before(end)
		if expired {
			preferred = isCaughtUp
		}
		to, err := g.chooseSuccessor(node, preferred)
		if err != nil || to.ID == g.id || isCaughtUp(g.acks.lastAck(to.ID)) {
			return to, err
		}
		if expired {
			return to, adminErrorf("the leadership was not handed over: %s is catching up; try again when stint status says healthy", identity.NodeName(string(to.ID)))
		}
		select {
		case <-ctx.Done():
			return to, errTransferTimeout
		case <-time.After(time.Millisecond):
		}
	}
}

// chooseSuccessor returns the named voter, or the best one if node is empty. Naming an unreachable node is an error.
func (g *Group) chooseSuccessor(node string, isCaughtUp func(ack) bool) (raft.Server, error) {
	if node == "" {
		return g.chooseBestSuccessor(g.latestConfiguration().Servers, isCaughtUp)
	}
	named, err := g.findMember(node)
	switch {
	case err != nil || named.ID == g.id:
	case named.Suffrage != raft.Voter:
		err = adminErrorf("%s does not vote and cannot lead: see RAFT SERVER PROMOTE", node)
	case g.acks.lastAck(named.ID).unreachable:
		err = adminErrorf("the leadership was not handed over: %s is unreachable", node)
	}
	return named, err
}
