//go:build unix

package sim

import (
	"fmt"
	"sync"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// setLink sets the fault of the traffic from one node to another. A slow link stays slow.
func (g *raftGroup) setLink(from, to *raftNode, f testnet.Fault) {
	f.Bandwidth = max(from.bandwidth, to.bandwidth)
	g.links[[2]*raftNode{from, to}] = f
	g.network.SetFault(from.name, to.name, f)
}

// breakLink replaces the faults between two nodes, except in a direction for which f has none.
func (g *raftGroup) breakLink(n, other *raftNode, f linkFault) {
	set := func(from, to *raftNode, fault testnet.Fault) {
		if fault == (testnet.Fault{}) {
			fault = g.links[[2]*raftNode{from, to}]
		}
		g.setLink(from, to, fault)
	}
	if n != other {
		set(n, other, f.outgoing)
		set(other, n, f.incoming)
	}
}

// silence makes the chosen connections of a node silent, whoever has dialed them.
func (g *raftGroup) silence(n *raftNode, chosen func(unread int) bool) {
	for _, other := range g.nodes {
		g.network.Silence(n.name, other.name, chosen)
		g.network.Silence(other.name, n.name, chosen)
	}
}

func (g *raftGroup) silenceTransfers(n *raftNode) {
	g.silence(n, func(unread int) bool { return unread > bulkValueBytes })
}

func (g *raftGroup) startOnSlowLinks(n *raftNode) {
	n.bandwidth = g.plan.bandwidth
	for _, other := range g.nodes {
		g.breakLink(n, other, linkFault{})
	}
	g.startNode(n)
}

func (g *raftGroup) compactLeadersLog() {
	if leader := g.findLeader(); leader != nil {
		_ = leader.process.Load().compactLog() // faults may fail the snapshot
	}
}

// loadBulk writes large values through the leader, as long as there is one.
func (g *raftGroup) loadBulk() {
	var writers sync.WaitGroup
	defer writers.Wait()
	value := make([]byte, bulkValueBytes)
	if leader := g.findLeader(); leader != nil {
		for i := range g.plan.bulkBytes / bulkValueBytes {
			writers.Go(func() { runBatch(leader.process.Load(), []byte("0"), fmt.Append(nil, "bulk", i), value) })
		}
	}
}
