package cluster

import (
	"context"
	"encoding/json"
	"reflect"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// Four times a second a member reports to its leader where it can be reached, and learns
// what only the leader knows about the others. A member that has had no leader for a
// while looks for the others instead, because addresses may have changed.

const (
	reportInterval = 250 * time.Millisecond
	reportReplyTTL = time.Second // after this time, what the leader said is forgotten
)

// memberHealth is what only the leader knows about a member.
type memberHealth struct {
	Silence time.Duration `json:"silence_ns"` // since its last answer; below 0: unknown
	Alive   bool          `json:"alive"`
	Behind  uint64        `json:"behind"` // entries that it does not have yet

	CatchingUp *bool `json:"catching_up,omitempty"` // since version 3 of the protocol
}

// reportReply is the leader's answer to a report.
type reportReply struct {
	Refused *adminError             `json:"refused,omitempty"`
	Members map[string]memberHealth `json:"members,omitempty"` // by ID
	Hints   []port.Hint             `json:"hints,omitempty"`   // since version 7 of the protocol
}

// permanentProblem says what is permanently wrong with the member according to the leader, or "".
func (r reportReply) permanentProblem() string {
	if r.Refused == nil || r.Refused.NoLead || r.Refused.Unclear {
		return ""
	}
	return r.Refused.Text
}

// leaderReply is what the leader has said about the members.
type leaderReply struct {
	leader     raft.ServerID
	at         time.Time
	members    map[string]memberHealth
	notLeading bool // it has answered as a node that does not lead
}

// runReportLoop is the goroutine that reports to the leader, or looks for one. It also keeps the hints on disk.
func (g *Group) runReportLoop() {
	ticker := time.NewTicker(reportInterval)
	defer ticker.Stop()
	var stored storedIPHints
	stored.load(g)
	defer stored.save(g)
	for {
		select {
		case <-g.ctx.Done():
			return
		case <-ticker.C:
		}
		g.mu.Lock()
		r, leaderless := g.route, g.leaderlessSince
		g.mu.Unlock()
		if r == (leaderRoute{}) && time.Since(leaderless) >= g.livenessTimeout() {
			g.caughtUp.Store(false)
		}
		switch {
		case r.peer != "":
			g.reportToLeader(r)
		case !r.self && time.Since(leaderless) > leaderWaitTimeouts*g.cfg.ElectionTimeout:
			g.rediscoverPeers()
		}
		stored.save(g)
	}
}

// reportToLeader reports to the leader and does not wait for its reply.
func (g *Group) reportToLeader(r leaderRoute) {
	b, err := json.Marshal(g.ownMemberRecord())
	if err != nil {
		return
	}
	g.calls.Go(r.addr, string(r.peer), rpc.KindReport, b, func(reply []byte, err error) {
		var a reportReply
		if err != nil || json.Unmarshal(reply, &a) != nil {
			// Nothing is known until it answers again, or another leader does.
			if n := g.lastReportReply.Load(); n != nil && n.leader == r.peer {
				g.lastReportReply.CompareAndSwap(n, nil)
			}
			return
		}
		g.lastReportReply.Store(&leaderReply{r.peer, time.Now(), a.Members, a.Members == nil && a.Refused != nil && a.Refused.NoLead})
		g.updateCaughtUp(a.Members)
		g.learnIPHints(a.Hints)
		if reason := a.permanentProblem(); reason != "" {
			g.recordProblem(reason)
		}
	})
}

// handleMemberReport records, on the leader, what a member says about itself, and returns how the others are. A leader
// that is stuck answers as if it were none, so that its followers are not ready.
func (g *Group) handleMemberReport(ctx context.Context, report []byte) (a reportReply) {
	leads := g.isReady() && g.raft.State() == raft.Leader && !g.progress.stuck.Load()
	err := errNoLeader
	if leads {
		err = rpc.Decode(report, func(m state.Member) error { return g.updateMember(ctx, m) })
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
	if err := g.relocateMember(ctx, s, m.Addr); err != nil {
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

// isUnresponsive says whether a member has not answered this leader for so long that it counts
// as dead. It is false as long as a new leader cannot know.
func (g *Group) isUnresponsive(id raft.ServerID) bool {
	return id != g.id && g.acks.timeSinceResponse(id, g.livenessTimeout()) >= g.livenessTimeout()
}

// followerHealth is what this node, as the leader, knows about the members.
func (g *Group) followerHealth() map[string]memberHealth {
	all, last := map[string]memberHealth{}, g.raft.LastIndex()
	for _, s := range g.latestConfiguration().Servers {
		if s.ID == g.id {
			continue
		}
		c, a := memberHealth{Silence: g.acks.timeSinceResponse(s.ID, g.livenessTimeout())}, g.acks.lastAck(s.ID)
		// An operator who replaces nodes one by one must see at once that one is gone.
		c.Alive = c.Silence >= 0 && c.Silence < g.livenessTimeout() && !a.unreachable
		c.CatchingUp = new(g.isCatchingUp(a))
		if !a.seen.IsZero() {
			c.Behind = last - min(a.lastLog, last)
		}
		all[string(s.ID)] = c
	}
	return all
}

// isCatchingUp is the leader's verdict on a follower: it has not had all committed entries recently, or not since it
// was last unreachable.
func (g *Group) isCatchingUp(a ack) bool { return time.Since(a.caughtUp) >= g.livenessTimeout() }

// isCatchingUp is the verdict of the leader, or an estimate if that is too old to give one.
func (c memberHealth) isCatchingUp() bool {
	if c.CatchingUp != nil {
		return *c.CatchingUp
	}
	return c.Behind > farBehind
}

// updateCaughtUp takes in what the leader says about this node. It holds through an election, or all followers would
// leave their load balancer at once. Raft's commit index is 0 until replication, as opposed to heartbeats, resumes.
func (g *Group) updateCaughtUp(members map[string]memberHealth) {
	if own, ok := members[string(g.id)]; ok && own.Silence >= 0 {
		g.caughtUp.Store(!own.isCatchingUp() && g.raft.CommitIndex() > 0)
	}
}
