package cluster

import (
	"context"
	"encoding/json"
	"reflect"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/grid"
)

// Four times a second, each follower reports its addresses to the leader, which replies with the health of the
// members. A node that has had no leader for a while probes for its peers instead, because their addresses may have
// changed.

const (
	reportInterval = 250 * time.Millisecond
	reportReplyTTL = time.Second // how long the member health in the leader's reply stays valid
)

// memberHealth is the leader's view of a follower's liveness and replication lag.
type memberHealth struct {
	Silence time.Duration `json:"silence_ns"` // time since the follower's last response; negative if unknown
	Alive   bool          `json:"alive"`
	Behind  uint64        `json:"behind"` // replication lag, in entries

	CatchingUp bool `json:"catching_up"`
	CannotCall bool `json:"cannot_call,omitempty"` // the follower responds, but its reports do not arrive
}

// reportReply is the leader's reply to a follower's periodic report.
type reportReply struct {
	Refused *adminError             `json:"refused,omitempty"`
	Members map[string]memberHealth `json:"members,omitempty"` // keyed by Raft ID
	Hints   []port.Hint             `json:"hints,omitempty"`   // the peers' recent IP addresses
	Slow    bool                    `json:"slow,omitempty"`    // the leader rejects the report because its commits come too late
}

// permanentProblem returns the leader's reason for rejecting the report, or "" if the report was accepted or the
// error is transient.
func (r reportReply) permanentProblem() string {
	if r.Refused == nil || r.Refused.NoLead || r.Refused.Unclear {
		return ""
	}
	return r.Refused.Text
}

// leaderReply is a follower's cached copy of the leader's latest reportReply.
type leaderReply struct {
	leader     raft.ServerID
	at         time.Time
	members    map[string]memberHealth
	notLeading bool // the leader replied as a non-leader, because it is stuck or was deposed
	slow       bool // see reportReply.Slow
}

// runReportLoop is the goroutine that reports to the leader, or probes for peers if there is no leader. It also
// persists the peers' IP hints.
func (g *Group) runReportLoop() {
	tick := time.After(grid.Until(time.Now(), reportInterval))
	var stored storedIPHints
	stored.load(g)
	defer stored.save(g)
	for {
		select {
		case <-g.ctx.Done():
			return
		case <-tick:
			tick = time.After(grid.Until(time.Now(), reportInterval)) // before the round, so that a report follows a slow search for peers at once
		}
		g.mu.Lock()
		r, leaderless := g.route, g.leaderlessSince
		g.mu.Unlock()
		if r == (leaderRoute{}) && time.Since(leaderless) >= g.livenessTimeout() {
			g.caughtUp.Store(false)
		}
		g.reachability.update(g, r)
		g.elections.resetIfLeaderLasts()
		switch {
		case r.peer != "":
			g.reportToLeader(r)
		case !r.self && time.Since(leaderless) > leaderWaitTimeouts*g.cfg.ElectionTimeout:
			g.rediscoverPeers()
		}
		stored.save(g)
	}
}

// reportToLeader sends this node's member record to the leader, and handles the reply asynchronously.
func (g *Group) reportToLeader(r leaderRoute) {
	b, err := json.Marshal(g.ownMemberRecord())
	if err != nil {
		return
	}
	g.calls.Go(r.addr, string(r.peer), rpc.KindReport, b, func(reply []byte, err error) {
		var a reportReply
		if err != nil || json.Unmarshal(reply, &a) != nil {
			// Drop the cached reply: member health is unknown until a leader replies again.
			if n := g.lastReportReply.Load(); n != nil && n.leader == r.peer {
				g.lastReportReply.CompareAndSwap(n, nil)
			}
			return
		}
		g.lastReportReply.Store(&leaderReply{r.peer, time.Now(), a.Members, a.Members == nil && a.Refused != nil && a.Refused.NoLead, a.Slow})
		g.updateCaughtUp(a.Members)
		g.learnIPHints(a.Hints)
		if reason := a.permanentProblem(); reason != "" {
			g.recordProblem(reason)
		}
	})
}

// handleMemberReport stores a follower's member record, and replies with the health of all followers. A stalled or
// slow leader replies as a non-leader, which fails its followers' readiness checks.
func (g *Group) handleMemberReport(ctx context.Context, report []byte) (a reportReply) {
	leads := g.isReady() && g.raft.State() == raft.Leader && !g.progress.stuck.Load()
	err := rpc.Decode(report, func(m state.Member) error {
		g.acks.recordReport(raft.ServerID(m.ID))
		if !leads {
			return errNoLeader
		}
		return g.updateMember(ctx, m)
	})
	a.Slow = leads && g.progress.isTooSlow()
	if a.Slow {
		leads, err = false, errNoLeader // only after the update, since a follower's new address may be the cure
	}
	if leads {
		a.Members, a.Hints = g.followerHealth(), g.recentIPHints()
	}
	if err != nil {
		a.Refused = rpc.ErrorOf(err)
	}
	return a
}

func (g *Group) updateMember(ctx context.Context, m state.Member) error {
	s, err := g.findMember(m.ID)
	if err != nil {
		return adminErrorf("%s", removedNodeReason(m.Node, m.Addr))
	}
	if err := g.updateMemberAddress(ctx, s, m.Addr); err != nil {
		return err
	}
	known := g.state.View().Members[m.ID]
	m.Hold = known.Hold
	if reflect.DeepEqual(known, m) {
		return nil
	}
	return g.propose(ctx, state.SetMember, m)
}

// livenessTimeout is how long a member may be silent before it counts as dead.
func (g *Group) livenessTimeout() time.Duration { return 2 * g.cfg.ElectionTimeout }

// isUnresponsive reports whether a member has not responded to this leader for livenessTimeout. It is false just
// after an election, when the leader cannot know yet.
func (g *Group) isUnresponsive(id raft.ServerID) bool {
	return id != g.id && g.acks.timeSinceResponse(id, g.livenessTimeout()) >= g.livenessTimeout()
}

// followerHealth returns the health of every other member, keyed by Raft ID. It is meaningful only on the leader.
func (g *Group) followerHealth() map[string]memberHealth {
	all, last := map[string]memberHealth{}, g.raft.LastIndex()
	for _, s := range g.latestConfiguration().Servers {
		if s.ID == g.id {
			continue
		}
		c, a := memberHealth{Silence: g.acks.timeSinceResponse(s.ID, g.livenessTimeout())}, g.acks.lastAck(s.ID)
		// A single failed request marks a node as not alive, so that an operator doing a rolling replacement sees
		// the loss immediately.
		c.Alive = c.Silence >= 0 && c.Silence < g.livenessTimeout() && !a.unreachable
		c.CatchingUp = g.isCatchingUp(a)
		// A follower that has just found its leader may still be waiting for the probes of rediscoverPeers.
		c.CannotCall = c.Alive && g.acks.timeWithoutReport(s.ID) >= g.callSilenceTimeout()+peer.ProbeTimeout
		if !a.seen.IsZero() {
			c.Behind = last - min(a.lastLog, last)
		}
		all[string(s.ID)] = c
	}
	return all
}

// isCatchingUp reports whether a follower is lagging. A follower counts as caught up only if it had all committed
// entries within the last livenessTimeout, and no request to it has failed since.
func (g *Group) isCatchingUp(a ack) bool { return time.Since(a.caughtUp) >= g.livenessTimeout() }

// updateCaughtUp sets g.caughtUp from the leader's view of this node. If a new leader has no view of this node yet,
// the value is kept. Otherwise an election would drop all followers from the load balancer at once. A commit index
// of 0 means that this node has so far received only heartbeats, not replication.
func (g *Group) updateCaughtUp(members map[string]memberHealth) {
	if own, ok := members[string(g.id)]; ok && own.Silence >= 0 {
		g.caughtUp.Store(!own.CatchingUp && g.raft.CommitIndex() > 0)
	}
}
