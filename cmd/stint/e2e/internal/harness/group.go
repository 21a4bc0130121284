//go:build unix

package harness

import (
	"slices"
	"strconv"
)

// Group is some nodes, usually the members of one Raft group.
type Group []*Node

func (g Group) each(of func(*Node) string) (all []string) {
	for _, n := range g {
		all = append(all, of(n))
	}
	return all
}

// Names returns the names of the nodes.
func (g Group) Names() []string { return g.each(func(n *Node) string { return n.Name }) }

// Addrs returns the addresses of their Redis ports.
func (g Group) Addrs() []string { return g.each((*Node).Addr) }

// RaftAddrs returns the addresses at which other nodes reach their Raft ports.
func (g Group) RaftAddrs() []string {
	return g.each(func(n *Node) string { return n.Config.Raft.Advertise })
}

// Without returns the other nodes.
func (g Group) Without(nodes ...*Node) Group {
	return slices.DeleteFunc(slices.Clone(g), func(n *Node) bool { return slices.Contains(nodes, n) })
}

// Start starts the nodes that are not running.
func (g Group) Start() {
	for _, n := range g {
		n.cluster.T.Helper()
		n.cluster.CheckAlive()
		if !n.Running() {
			n.Start()
		}
	}
}

// AwaitServing waits until every running node has a leader that decides. It writes no key. Rules need AwaitReady.
func (g Group) AwaitServing() {
	for _, n := range g {
		n.cluster.T.Helper()
		if n.Running() && !n.paused.Load() {
			n.cluster.Eventually("node "+n.Name+" serves", func() bool { return n.Info("RAFT", "INFO")["serving"] == "1" })
		}
	}
}

// Leader returns the node that claims to lead in the highest term, or nil.
func (g Group) Leader() (leader *Node) {
	var term int64
	for _, n := range g {
		if info := n.Info("RAFT", "INFO"); info["state"] == "leader" && info.Int("term") > term {
			leader, term = n, info.Int("term")
		}
	}
	return leader
}

// AwaitLeader waits until a node leads that is none of the given ones.
func (g Group) AwaitLeader(not ...*Node) (leader *Node) {
	c := g[0].cluster
	c.T.Helper()
	c.Eventually("a node leads", func() bool { leader = g.Leader(); return leader != nil && !slices.Contains(not, leader) })
	return leader
}

// AddShard makes an empty group that serves a shard of g's, and returns its ID. No slot moves yet.
func (g Group) AddShard(shard Group) (id int) {
	c := g[0].cluster
	c.T.Helper()
	count := func() int { reply, _ := g[0].Do("SHARDS", "LIST"); rows, _ := reply.([]any); return len(rows) }
	before := max(count(), 1)
	c.Eventually("shard "+strconv.Itoa(before+1)+" is added", func() bool {
		if count() > before {
			return true
		}
		_, err := g[0].Do("SHARDS", "ADD", shard[0].Config.Raft.Advertise, "FORCE")
		return err == nil
	})
	return before + 1
}
