package cluster

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// counts holds the node's stats counters since startup.
type counts struct {
	mu sync.Mutex
	store.ClusterCounts
}

// add adds n to one of the counters of c.
func (c *counts) add(counter *uint64, n int) {
	c.mu.Lock()
	*counter += uint64(n)
	c.mu.Unlock()
}

// addStaleDenials counts a batch of n requests that were denied without a quorum round trip; see
// Config.StaleDenials.
func (c *counts) addStaleDenials(n int) {
	c.mu.Lock()
	c.Batches++
	c.Commands += uint64(n)
	c.StaleDenials += uint64(n)
	c.mu.Unlock()
}

func (c *counts) read() store.ClusterCounts {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ClusterCounts
}

// Status describes this node and its cluster. It holds no lock for long.
func (g *Group) Status() store.ClusterStatus {
	s := g.baseStatus()
	if kind, reason := g.Excluded(); kind != "" {
		s.Excluded, s.Serving, s.Why = kind, false, reason
	}
	if err := g.failure(); err != nil {
		s.State, s.Serving, s.Why = "stopped", false, reasonFailed.String()+": "+strings.Join(strings.Fields(err.Error()), " ")
	}
	return s
}

func (g *Group) baseStatus() store.ClusterStatus {
	v := g.state.View()
	config := v.Config
	snapshot := g.snapshot.newestMeta()
	s := store.ClusterStatus{
		NodeID: g.cfg.NodeID, ServerID: string(g.id), ClusterID: g.currentClusterID(), State: "joining",
		Voters: len(peer.Voters(config)), LogBytes: g.cfg.Log.Bytes(), FormatLevel: v.Settings.Level, LatestTime: g.cfg.Keyspace.Latest(),
		SnapshotIndex: snapshot.Index, SnapshotBytes: snapshot.Size,
		SnapshotsTaken: g.snapshot.taken.Load(), SnapshotsFailing: g.snapshot.failing.Load(),
		StaleDenialsEnabled: g.denials != nil, LogStore: g.logStoreName(), ClockRefused: time.Duration(g.clock.skew.Load()), ClusterCounts: g.count.read(),
		CertificateExpiry: g.certificateExpiry(), QuorumStopped: g.stoppedPeers.isQuorumStopped(),
		MembersDeclared: len(g.cfg.Port.declaredMembers()), MembersDrift: g.reconciler.driftDescription(), SecondLimiter: g.splitBrain.Verdict().Text,
	}
	if p := g.cfg.Port; p != nil {
		join, _ := p.seedAddrs()
		s.LikelyVoters = len(join)
		if !slices.Contains(join, p.Advertise) {
			s.LikelyVoters++
		}
	}
	if at := g.snapshot.at.Load(); at != 0 {
		s.SnapshotTime = time.Unix(0, at)
	}
	g.mu.Lock()
	s.Waiting = len(g.waiting)
	s.Why = g.leaderProblem(g.route)
	if g.closing {
		s.Why = reasonStopping.String()
	}
	s.Serving = s.Why == "" && g.route != leaderRoute{}
	g.mu.Unlock()
	if !g.isReady() {
		s.Why = "this node is not yet part of a cluster"
		if reason := g.problem.Load(); reason != nil {
			s.Why = *reason
		}
		return s
	}
	switch g.raft.State() {
	case raft.Leader:
		s.State = "leader"
	case raft.Follower:
		s.State = "follower"
	case raft.Candidate:
		s.State = "candidate"
	case raft.Shutdown:
		s.State = "stopped"
	}
	if !s.Serving && s.Why == "" {
		s.Why = g.noLeaderReason()
	}
	s.Term, s.LastIndex, s.CommitIndex, s.AppliedIndex = g.raft.CurrentTerm(), g.raft.LastIndex(), g.raft.CommitIndex(), g.state.Index()
	s.LogSlowest = time.Duration(g.disk.slowest.Load())
	if latest := g.latestConfiguration(); len(latest.Servers) > 0 {
		config, s.LikelyVoters = latest, len(peer.Voters(latest))
	}
	s.Nodes = g.nodeStatuses(v.Members, config, s.State == "leader")
	for i := range s.Nodes {
		if s.Nodes[i].Leader {
			s.Leader = &s.Nodes[i]
		}
	}
	return s
}

// nodeStatuses returns the status of each member. It also lists this node if it has not joined yet, and wiped nodes
// that have not rejoined.
func (g *Group) nodeStatuses(members map[string]state.Member, config raft.Configuration, leads bool) (all []store.ClusterNode) {
	_, leader := g.raft.LeaderWithID()
	var health map[string]memberHealth
	age := time.Duration(0)
	if leads {
		health = g.followerHealth()
	} else if n := g.lastReportReply.Load(); n != nil && n.leader == leader && time.Since(n.at) < reportReplyTTL {
		health, age = n.members, time.Since(n.at)
	}
	present := map[string]bool{} // keyed by both Raft ID and node name
	add := func(c raft.Server) {
		member := members[string(c.ID)]
		v := store.ClusterNode{
			NodeID: identity.NodeName(string(c.ID)), ServerID: string(c.ID), Addr: g.addressOf(c), Clients: slices.Clone(member.Clients),
			Voter: c.Suffrage == raft.Voter, Held: member.Hold, Leader: c.ID == leader, Contact: -1,
			FormatLevel: member.MaxLevel, Version: member.Version, CertificateExpiry: member.CertificateExpiry,
			ClusterAddr: member.ClusterAddr,
		}
		v.WaitsFor, _ = g.waits.waitOf(c.ID)
		switch k, ok := health[v.ServerID]; {
		case c.ID == g.id:
			v.Alive, v.Contact, v.CertificateExpiry = true, 0, g.certificateExpiry()
			v.ClusterAddr = g.ownClusterAddr()
			v.CatchingUp = !leads && !g.caughtUp.Load()
		case c.ID == leader && health != nil:
			v.Contact = 0
			if at := g.raft.LastContact(); !at.IsZero() {
				v.Contact = time.Since(at)
			}
			if g.waits.ownWait() != "" { // the leader's heartbeats are queued behind that wait, but its replies to reports arrive
				v.Contact = min(v.Contact, age)
			}
			v.Alive = v.Contact < g.livenessTimeout()
		case ok && k.Silence >= 0:
			v.Alive, v.Contact, v.Behind = k.Alive, k.Silence+age, k.Behind
			v.CatchingUp = k.Alive && k.CatchingUp
			v.CannotCallLeader = k.CannotCall
		}
		present[v.ServerID], present[v.NodeID] = true, true
		all = append(all, v)
	}
	for _, c := range config.Servers {
		add(c)
	}
	if !present[string(g.id)] {
		add(raft.Server{Suffrage: raft.Nonvoter, ID: g.id, Address: raft.ServerAddress(g.addr())})
	}
	for _, id := range slices.Sorted(maps.Keys(members)) {
		if gone := members[id]; gone.Replaced && !present[gone.Node] {
			add(raft.Server{Suffrage: raft.Nonvoter, ID: raft.ServerID(id), Address: raft.ServerAddress(gone.Addr)})
		}
	}
	return all
}

// Changes returns a channel that is signaled when the leader or the membership may have changed. Signals coalesce,
// and all callers get the same channel, so only one goroutine may read it. A redisapi.Server reads it to publish
// Sentinel events.
func (g *Group) Changes() <-chan struct{} { return g.changes }

func (g *Group) signalChange() {
	signal(g.changes)
	g.shards.Changed()
}
