package cluster

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// The leader changes who is a member, who votes, and where a member is reached. A node that
// is added copies the state first. It gets its vote when it has been within promoteWithin
// entries of the leader for promoteAfter: a voter that is far behind can only delay commits.
const (
	promoteWithin = 1000
	promoteAfter  = 5 * time.Second
	tendEvery     = 200 * time.Millisecond
)

// config is the newest list of nodes that this one has, committed or not.
func (g *Group) config() raft.Configuration { return g.raft.GetConfiguration().Configuration() }

// member finds a member by its name, or by its whole ID in Raft.
func (g *Group) member(id string) (raft.Server, error) {
	var names []string
	for _, s := range g.config().Servers {
		if string(s.ID) == id || identity.NodeName(string(s.ID)) == id {
			return s, nil
		}
		names = append(names, identity.NodeName(string(s.ID)))
	}
	return raft.Server{}, refuse("the cluster has no node %q: its nodes are %s", id, strings.Join(names, ", "))
}

// change changes the members, unless the configuration is no longer config. A decision on an old one could
// bring back a node that was just removed.
func (g *Group) change(config raft.Configuration, to raft.ConfigurationChangeCommand, id raft.ServerID, addr raft.ServerAddress) error {
	g.changing <- struct{}{}
	defer func() { <-g.changing }()
	if !slices.Equal(config.Servers, g.config().Servers) {
		return errOvertaken
	}
	var f raft.IndexFuture
	switch to {
	case raft.AddVoter:
		f = g.raft.AddVoter(id, addr, 0, adminTimeout)
	case raft.AddNonvoter: // a voter keeps its vote
		f = g.raft.AddNonvoter(id, addr, 0, adminTimeout)
	case raft.DemoteVoter:
		f = g.raft.DemoteVoter(id, 0, adminTimeout)
	case raft.RemoveServer:
		f = g.raft.RemoveServer(id, 0, adminTimeout)
	}
	return outcome(g.await(f))
}

// hold records whether a member stays without a vote.
func (g *Group) hold(ctx context.Context, id raft.ServerID, on bool) error {
	m, ok := g.state.View().Members[string(id)]
	if !ok {
		m = state.Member{ID: string(id), Node: identity.NodeName(string(id)), MaxLevel: 1}
	}
	if m.Hold == on {
		return nil
	}
	m.Hold = on
	return g.propose(ctx, state.SetMember, m)
}

// tendMembers is the leader's goroutine that gives nodes their vote, forgets nodes that have left, and raises
// the format level.
func (g *Group) tendMembers(ctx context.Context) {
	ticker := time.NewTicker(tendEvery)
	defer ticker.Stop()
	keptUp := map[raft.ServerID]time.Time{} // since when a node without a vote has kept up
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if s, err := g.member(string(g.id)); err == nil {
			_ = g.relocate(ctx, s, g.addr())
		}
		// The next round repeats what fails.
		g.shareExpiry(ctx)
		g.shareClusterAddr(ctx)
		config, v := g.config(), g.state.View()
		if g.promote(config, v, keptUp) && g.forgetMembers(ctx, config, v) {
			g.raiseLevel(ctx, config, v)
		}
	}
}

// promote gives a node its vote, if one has kept up for long enough. It returns false if
// config no longer counts.
func (g *Group) promote(config raft.Configuration, v state.View, keptUp map[raft.ServerID]time.Time) bool {
	last := g.raft.LastIndex()
	for _, s := range config.Servers {
		a, since := g.acks.of(s.ID), keptUp[s.ID]
		switch {
		case s.Suffrage == raft.Voter, v.Members[string(s.ID)].Hold,
			a.seen.IsZero(), time.Since(a.seen) > g.cfg.ElectionTimeout, a.lastLog+promoteWithin < last:
			delete(keptUp, s.ID)
		case since.IsZero():
			keptUp[s.ID] = time.Now()
		case time.Since(since) >= promoteAfter:
			delete(keptUp, s.ID)
			if g.isLeaving(s) {
				continue
			}
			if err := g.change(config, raft.AddVoter, s.ID, s.Address); err != nil {
				g.log.Warn("a node that has caught up could not be made a voter; it is tried again", "node", identity.NodeName(string(s.ID)), "error", err)
			} else {
				g.log.Info("a node has caught up and votes from now on", "node", identity.NodeName(string(s.ID)))
			}
			return false
		}
	}
	return true
}

// isLeaving reports whether a node of a declared cluster may be about to stop for good. Two that got their votes
// in their last seconds would take the quorum with them.
func (g *Group) isLeaving(s raft.Server) bool {
	if g.cfg.Port.declared() == nil {
		return false
	}
	n, err := g.probeNode(g.ctx, g.addressOf(s), s.ID)
	return err != nil || n.Stopping
}

// forgetMembers forgets nodes that have left. One that has lost its folder is reported as missing until its
// replacement is a member.
func (g *Group) forgetMembers(ctx context.Context, config raft.Configuration, v state.View) bool {
	present := map[string]bool{} // IDs and names
	for _, s := range config.Servers {
		present[string(s.ID)], present[identity.NodeName(string(s.ID))] = true, true
	}
	for id, m := range v.Members {
		if !present[id] && id != string(g.id) && (!m.Replaced || present[m.Node]) && g.propose(ctx, state.ForgetMember, id) != nil {
			return false
		}
	}
	return true
}

// raiseLevel raises the format level that the cluster writes when every member knows a higher one, also those
// without a vote.
func (g *Group) raiseLevel(ctx context.Context, config raft.Configuration, v state.View) {
	level := formatLevel()
	for _, s := range config.Servers {
		level = min(level, v.Members[string(s.ID)].MaxLevel)
	}
	if level <= v.Settings.Level {
		return
	}
	v.Settings.Level = level
	if g.propose(ctx, state.SetSettings, v.Settings) != nil {
		return
	}
	g.log.Info("all nodes know a newer format, which is written from now on: an older version of stint can no longer join", "level", level)
	if g.cfg.Begin != nil {
		_ = g.Update(ctx, g.cfg.Begin) // if this fails, the next leader does it
	}
}

// addNode adds a node without a vote.
func (g *Group) addNode(ctx context.Context, r joinRequest) error {
	if g.term.Load() == 0 {
		return errNoLeader
	}
	v := g.state.View()
	if r.Level < v.Settings.Level {
		return refuse("this cluster writes at format level %d, and node %s knows up to %d: it needs a newer version of stint", v.Settings.Level, r.Node, r.Level)
	}
	if g.cfg.Port.omits(r.Addr) {
		return refuse("the members file of the leader, %s, does not list %s", g.cfg.NodeID, r.Addr)
	}
	config := g.config()
	var old *raft.Server
	for _, s := range config.Servers {
		switch {
		case string(s.ID) == r.ID:
			return g.relocate(ctx, s, r.Addr)
		case identity.NodeName(string(s.ID)) == r.Node:
			old = &s
		case string(s.Address) == r.Addr:
			return refuse("the address %s belongs to node %s", r.Addr, identity.NodeName(string(s.ID)))
		}
	}
	if old != nil {
		if err := g.removeWiped(ctx, *old, v.Members[string(old.ID)]); err != nil {
			return err
		}
		config.Servers = slices.DeleteFunc(slices.Clone(config.Servers), func(s raft.Server) bool { return s.ID == old.ID })
	}
	g.log.Info("a node is taken in; it copies the state and votes when it has caught up", "node", r.Node, "addr", r.Addr)
	g.acks.noteNew(raft.ServerID(r.ID))
	err := g.change(config, raft.AddNonvoter, raft.ServerID(r.ID), raft.ServerAddress(r.Addr))
	for _, before := range v.Members {
		if err == nil && before.Node == r.Node && before.Hold {
			return g.hold(ctx, raft.ServerID(r.ID), true) // it was demoted, and stays without a vote
		}
	}
	return err
}

// removeWiped removes a node that comes back with an empty folder. The new node does not know how the old one
// has voted, so the old one must leave first, and its vote with it.
func (g *Group) removeWiped(ctx context.Context, s raft.Server, m state.Member) error {
	node, config := identity.NodeName(string(s.ID)), g.config()
	if !g.silent(s.ID) {
		return refuse("there is a node %s already, at %s, and it is alive: give the new one another --node-id", node, s.Address)
	}
	// If this leader stops before the new node is a member, the old one is still reported as missing.
	m.ID, m.Node, m.Addr, m.Replaced = string(s.ID), node, string(s.Address), true
	if err := g.propose(ctx, state.SetMember, m); err != nil {
		return err
	}
	g.log.Warn("a node has come back with an empty folder: its old incarnation is removed, and it copies the state anew", "node", node)
	return g.change(config, raft.RemoveServer, s.ID, "")
}

// relocate records a member's new address. The member must answer there with its ID, which only its own
// folder has. If it also answers at its old address, its folder was copied, and two nodes with one ID would
// vote twice.
func (g *Group) relocate(ctx context.Context, s raft.Server, addr string) error {
	if string(s.Address) == addr {
		g.moved.Delete(s.ID)
		return nil
	}
	node := identity.NodeName(string(s.ID))
	if s.ID != g.id {
		if _, err := g.probeNode(ctx, addr, s.ID); err != nil {
			return refuse("the leader does not reach node %s at %s: is --raft-advertise right, and the port open? %v", node, addr, err)
		}
		n, err := g.probeNode(ctx, g.addressOf(s), s.ID)
		if (err == nil && n.Addr != addr) || (err != nil && !g.silent(s.ID)) {
			return refuse("node %s was alive at %s a moment ago: it cannot move to %s while it is; if its folder was copied, only one of the two may run", node, g.addressOf(s), addr)
		}
	}
	// Raft allows each address only once, and nodes may have exchanged theirs.
	for _, other := range g.config().Servers {
		if other.ID == s.ID || string(other.Address) != addr {
			continue
		}
		if g.addressOf(other) == addr && !g.silent(other.ID) {
			return refuse("the address %s belongs to node %s", addr, identity.NodeName(string(other.ID)))
		}
		if err := g.setAddress(other.ID, "unknown#"+string(other.ID)); err != nil { // until it reports its address
			return err
		}
	}
	if err := g.setAddress(s.ID, addr); err != nil {
		return err
	}
	g.moved.Delete(s.ID)
	g.log.Info("a node has another address", "node", node, "addr", addr, "before", peer.TrimID(string(s.Address)))
	return nil
}

// setAddress changes the address of a member. If the node was removed meanwhile, it stays removed.
func (g *Group) setAddress(id raft.ServerID, addr string) error {
	config := g.config()
	if _, err := g.member(string(id)); err != nil {
		return err
	}
	return g.change(config, raft.AddNonvoter, id, raft.ServerAddress(addr))
}

// addressOf is the address of a member's Raft port.
func (g *Group) addressOf(s raft.Server) string {
	if addr, ok := g.moved.Load(s.ID); ok {
		return addr.(string)
	}
	return peer.TrimID(string(s.Address))
}

// self is what this node tells the others about itself.
func (g *Group) self() state.Member {
	return state.Member{
		ID: string(g.id), Node: g.cfg.NodeID, Addr: g.addr(), Clients: g.cfg.Clients,
		MaxLevel: formatLevel(), Version: g.cfg.Version, Hold: g.state.View().Members[string(g.id)].Hold,
		CertificateExpiry: g.sharedExpiry(), ClusterAddr: g.sharedClusterAddr(),
	}
}

// addr is the address of this node's Raft port, for others.
func (g *Group) addr() string {
	if g.cfg.Port == nil {
		return soloAddr
	}
	return g.cfg.Port.Advertise
}

// prepare adds to the log what a new leader finds missing there: the settings of a new cluster, the state
// that it begins with, and what this node says about itself.
func (p *proposer) prepare() error {
	g := p.g
	v := g.state.View()
	if v.Settings.ClusterID == "" {
		if err := p.propose(state.SetSettings, state.Settings{ClusterID: g.cluster(), Level: max(g.foundingLevel, 1)}); err != nil {
			return err
		}
	}
	if err := g.importState(p); err != nil {
		return err
	}
	if self := g.self(); !reflect.DeepEqual(v.Members[string(g.id)], self) {
		return p.propose(state.SetMember, self)
	}
	return nil
}
