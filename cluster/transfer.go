package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// HandOver passes the leadership to another voter, if this node leads and there is one, so that the others
// need no election when this node stops. It waits until ctx ends at most.
func (g *Group) HandOver(ctx context.Context) {
	// A node that wins an election while Raft stops keeps the state Leader, and would never answer the request.
	if ctx.Err() != nil || g.ctx.Err() != nil || g.failure() != nil || !g.isReady() || g.raft.State() != raft.Leader || len(voters(g.config())) < 2 {
		return
	}
	if err := g.transfer(ctx, ""); err != nil {
		g.log.Warn("the leadership could not be handed over: the others elect a leader when they miss this one", "error", err)
	}
}

// transfer hands the leadership over. The proposer pauses meanwhile: an entry in flight would have an unknown outcome.
func (g *Group) transfer(ctx context.Context, node string) error {
	resume := make(chan struct{})
	defer close(resume)
	if err := g.pauseProposer(ctx, resume); err != nil {
		return err
	}
	to, err := g.successor(node)
	if err != nil || to.ID == g.id {
		return err
	}
	done := make(chan error, 1)
	go func() {
		err := g.raft.LeadershipTransferToServer(to.ID, to.Address).Error()
		if err != nil && !isNotApplied(err) {
			// Raft may have left a request in the node's replication queue. A second transfer would block behind it,
			// with all writes refused, so the node is no successor until it responds.
			g.acks.noteFailure(to.ID)
		}
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			return refuse("the leadership was not handed over: %v", err)
		}
		return nil
	case <-ctx.Done():
		return errTransferTimeout
	}
}

var errTransferTimeout error = &adminError{Text: "the leadership was not handed over in time", Unclear: true}

// pauseProposer returns when the proposer is between two entries, where it stays until resume is closed.
func (g *Group) pauseProposer(ctx context.Context, resume <-chan struct{}) error {
	for g.ctx.Err() == nil && g.raft.State() == raft.Leader {
		select {
		case g.pauses <- resume:
			return nil
		case <-ctx.Done():
			return errTransferTimeout
		case <-time.After(leadPause):
		}
	}
	return errNotDone
}

// successor is the named voter, or the one that was up to date most recently. It is never one that is unreachable:
// Raft decides nothing while it tries, and may wait for as long as awaitPeer does.
func (g *Group) successor(node string) (best raft.Server, err error) {
	if node != "" {
		switch best, err = g.member(node); {
		case err != nil || best.ID == g.id:
		case best.Suffrage != raft.Voter:
			err = refuse("%s does not vote and cannot lead: see RAFT SERVER PROMOTE", node)
		case g.acks.of(best.ID).lost:
			err = refuse("the leadership was not handed over: %s is unreachable", node)
		}
		return best, err
	}
	for _, s := range g.config().Servers {
		a := g.acks.of(s.ID)
		if s.ID != g.id && s.Suffrage == raft.Voter && !a.lost && (best.ID == "" || a.caughtUp.After(g.acks.of(best.ID).caughtUp)) {
			best = s
		}
	}
	if best.ID == "" {
		err = refuse("the leadership was not handed over: no other voter is reachable")
	}
	return best, err
}
