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
	reportEvery = 250 * time.Millisecond
	reportHolds = time.Second // after this time, what the leader said is forgotten
)

// contact is what only the leader knows about a member.
type contact struct {
	Silence time.Duration `json:"silence_ns"` // since its last answer; below 0: unknown
	Alive   bool          `json:"alive"`
	Behind  uint64        `json:"behind"` // entries that it does not have yet

	CatchingUp *bool `json:"catching_up,omitempty"` // since version 3 of the protocol
}

// reportReply is the leader's answer to a report.
type reportReply struct {
	Refused *adminError        `json:"refused,omitempty"`
	Members map[string]contact `json:"members,omitempty"` // by ID
	Hints   []port.Hint        `json:"hints,omitempty"`   // since version 7 of the protocol
}

// trouble says what is permanently wrong with the member according to the leader, or "".
func (r reportReply) trouble() string {
	if r.Refused == nil || r.Refused.NoLead || r.Refused.Unclear {
		return ""
	}
	return r.Refused.Text
}

// leaderNews is what the leader has said about the members.
type leaderNews struct {
	leader  raft.ServerID
	at      time.Time
	members map[string]contact
	idle    bool // it has answered as a node that does not lead
}

// keepInTouch is the goroutine that reports to the leader, or looks for one. It also keeps the hints on disk.
func (g *Group) keepInTouch() {
	ticker := time.NewTicker(reportEvery)
	defer ticker.Stop()
	var stored storedHints
	stored.load(g)
	defer stored.save(g)
	for {
		select {
		case <-g.ctx.Done():
			return
		case <-ticker.C:
		}
		g.mu.Lock()
		r, leaderless := g.route, g.leaderless
		g.mu.Unlock()
		if r == (route{}) && time.Since(leaderless) >= g.patience() {
			g.caughtUp.Store(false)
		}
		switch {
		case r.peer != "":
			g.report(r)
		case !r.self && time.Since(leaderless) > electionsWaited*g.cfg.ElectionTimeout:
			g.findOthers()
		}
		stored.save(g)
	}
}

// report reports to the leader and does not wait for its reply.
func (g *Group) report(r route) {
	b, err := json.Marshal(g.self())
	if err != nil {
		return
	}
	g.calls.Go(r.addr, string(r.peer), rpc.KindReport, b, func(reply []byte, err error) {
		var a reportReply
		if err != nil || json.Unmarshal(reply, &a) != nil {
			// Nothing is known until it answers again, or another leader does.
			if n := g.news.Load(); n != nil && n.leader == r.peer {
				g.news.CompareAndSwap(n, nil)
			}
			return
		}
		g.news.Store(&leaderNews{r.peer, time.Now(), a.Members, a.Members == nil && a.Refused != nil && a.Refused.NoLead})
		g.noteProgress(a.Members)
		g.learnHints(a.Hints)
		if why := a.trouble(); why != "" {
			g.noteTrouble(why)
		}
	})
}

// takeReport records, on the leader, what a member says about itself, and returns how the others are. A leader
// that is stuck answers as if it were none, so that its followers are not ready.
func (g *Group) takeReport(ctx context.Context, report []byte) (a reportReply) {
	leads := g.isReady() && g.raft.State() == raft.Leader && !g.progress.stuck.Load()
	err := errNoLeader
	if leads {
		err = rpc.Decode(report, func(m state.Member) error { return g.updateMember(ctx, m) })
		a.Members, a.Hints = g.contacts(), g.recentHints()
	}
	if err != nil {
		a.Refused = rpc.ErrorOf(err)
	}
	return a
}

func (g *Group) updateMember(ctx context.Context, m state.Member) error {
	s, err := g.member(m.ID)
	if err != nil {
		return refuse("%s", whyRemoved(m.Node, m.Addr))
	}
	if err := g.relocate(ctx, s, m.Addr); err != nil {
		return err
	}
	known := g.state.View().Members[m.ID]
	m.Hold = known.Hold
	if reflect.DeepEqual(known, m) {
		return nil
	}
	return g.propose(ctx, state.SetMember, m)
}

// patience is how long a member may be silent before it counts as dead.
func (g *Group) patience() time.Duration { return 2 * g.cfg.ElectionTimeout }

// silent says whether a member has not answered this leader for so long that it counts
// as dead. It is false as long as a new leader cannot know.
func (g *Group) silent(id raft.ServerID) bool {
	return id != g.id && g.acks.silence(id, g.patience()) >= g.patience()
}

// contacts is what this node, as the leader, knows about the members.
func (g *Group) contacts() map[string]contact {
	all, last := map[string]contact{}, g.raft.LastIndex()
	for _, s := range g.config().Servers {
		if s.ID == g.id {
			continue
		}
		c, a := contact{Silence: g.acks.silence(s.ID, g.patience())}, g.acks.of(s.ID)
		// An operator who replaces nodes one by one must see at once that one is gone.
		c.Alive = c.Silence >= 0 && c.Silence < g.patience() && !a.lost
		c.CatchingUp = new(g.catchingUp(a))
		if !a.seen.IsZero() {
			c.Behind = last - min(a.lastLog, last)
		}
		all[string(s.ID)] = c
	}
	return all
}

// catchingUp is the leader's verdict on a follower: it has not had all committed entries recently, or not since it
// was last unreachable.
func (g *Group) catchingUp(a ack) bool { return time.Since(a.caughtUp) >= g.patience() }

// catchingUp is the verdict of the leader, or an estimate if that is too old to give one.
func (c contact) catchingUp() bool {
	if c.CatchingUp != nil {
		return *c.CatchingUp
	}
	return c.Behind > farBehind
}

// noteProgress takes in what the leader says about this node. It holds through an election, or all followers would
// leave their load balancer at once. Raft's commit index is 0 until replication, as opposed to heartbeats, resumes.
func (g *Group) noteProgress(members map[string]contact) {
	if own, ok := members[string(g.id)]; ok && own.Silence >= 0 {
		g.caughtUp.Store(!own.catchingUp() && g.raft.CommitIndex() > 0)
	}
}
