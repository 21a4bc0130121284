package control

import (
	"cmp"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/revision"
)

// Observation is this node's local view of the files of all nodes. Building it contacts no other node.
type Observation struct {
	State *revision.State
	Now   time.Time

	Nodes  []Node   // this node first, then the other nodes with a stored report, sorted by shard and name
	Voters []string // IDs of the nodes whose files count towards a majority, whether or not they have reported

	Unstored bool // the leader has not stored this node's present report
}

// Node is a node with its report.
type Node struct {
	revision.Report
	ID    string
	Name  string // display name; empty if there is only one node
	Votes bool   // the node is in Observation.Voters
}

// Observe returns the stored reports, except that this node's entry reflects its current files. A node that is not
// a cluster member returns only its own report.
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
		if m.unknown[store.FirstShard] && n.Shard == store.FirstShard { // the first shard's membership is unknown, so assume that the node is a voter, as most are
			o.Voters = append(o.Voters, n.ID)
		}
		n.Votes = slices.Contains(o.Voters, n.ID)
		if len(m.byID) > 1 || len(m.unknown) > 1 {
			n.Name = NodeName(n.Node, n.Shard, len(m.unknown) > 1)
		}
	}
	return o
}
