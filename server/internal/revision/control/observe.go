package control

import (
	"cmp"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/revision"
)

// Observation is what one node knows of the files of all, without asking any.
type Observation struct {
	State *revision.State
	Now   time.Time

	Nodes  []Node   // this one first, then the others that have a stored report, by shard and name
	Voters []string // the IDs of those whose files count, with or without a report

	Unstored bool // the leader has not stored this node's present report
}

// Node is a node with its report.
type Node struct {
	revision.Report
	ID    string
	Name  string // for operators; empty if it is the only node
	Votes bool   // it is one of Observation.Voters
}

// Observe returns the stored reports, with this node's present one in place of its own. A node that is no member, yet or
// any more, knows only itself.
func (c *Controller) Observe() Observation {
	m, s := c.members(), c.State()
	own := c.localReport(m)
	o := Observation{State: s, Now: c.now(), Voters: m.voters, Unstored: shouldStoreReport(s, own)}
	o.Nodes = []Node{{Report: s.Preview(own.ID, own.Report), ID: own.ID}}
	if !m.has(m.self) {
		return o
	}
	for id, r := range s.Reports {
		if id != m.self && !m.hasLeft(id, r) {
			o.Nodes = append(o.Nodes, Node{Report: r, ID: id})
		}
	}
	slices.SortFunc(o.Nodes[1:], func(a, b Node) int {
		return cmp.Or(cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.Node, b.Node), cmp.Compare(a.ID, b.ID))
	})
	for i := range o.Nodes {
		n := &o.Nodes[i]
		if m.unknown[store.FirstShard] && n.Shard == store.FirstShard { // most nodes are voters
			o.Voters = append(o.Voters, n.ID)
		}
		n.Votes = slices.Contains(o.Voters, n.ID)
		if len(m.byID) > 1 || len(m.unknown) > 1 {
			n.Name = NodeName(n.Node, n.Shard, len(m.unknown) > 1)
		}
	}
	return o
}
