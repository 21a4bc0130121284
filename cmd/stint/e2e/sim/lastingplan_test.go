//go:build unix

package sim

import (
	"fmt"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// lastingPlan is the last phase of an electionPlan: faults that are never repaired, except between a quorum's nodes.
type lastingPlan struct {
	lastingSteps []raftStep
	quorum       []int // places after the node that leads when the phase begins
	bulkBytes    int   // how much a bulk load writes; 0 if there is none
	bandwidth    int   // of a slow link, in bytes a second
}

// linkFault is a fault between a node and another: for what the node sends, and for what the node receives.
type linkFault struct {
	what               string
	outgoing, incoming testnet.Fault
}

var linkFaults = []linkFault{
	{"drop its traffic", testnet.Fault{Drop: true}, testnet.Fault{Drop: true}},
	{"drop what it sends", testnet.Fault{Drop: true}, testnet.Fault{}},
	{"drop what it receives", testnet.Fault{}, testnet.Fault{Drop: true}},
	{"drop the packets to its port", testnet.Fault{}, testnet.Fault{Drop: true, RequestsOnly: true}},
	{"drop the packets to other ports", testnet.Fault{Drop: true, RequestsOnly: true}, testnet.Fault{}},
	{"refuse connections to its port", testnet.Fault{}, testnet.Fault{Refuse: true}},
	{"refuse its connections", testnet.Fault{Refuse: true}, testnet.Fault{}},
	{"let no connection open to its port", testnet.Fault{}, testnet.Fault{NoDials: true}},
	{"let it open no connection", testnet.Fault{NoDials: true}, testnet.Fault{}},
}

const bulkValueBytes = 100_000

func (p *plan) addLastingFaults() {
	d := newDice(p.seed, 2)
	size := p.size(0)
	order := d.Perm(size)
	p.quorum = order[:size/2+1]
	if d.oneIn(4) {
		p.addSlowDisks(d)
	}
	if d.oneIn(3) {
		for _, places := range order[len(p.quorum):] {
			p.addBadDisk(d, places)
		}
	}
	catchUpAt := d.IntN(12) // most plans do without, because a bulk load costs more than all other faults
	for i := range 1 + d.IntN(4) {
		if i == catchUpAt {
			p.addSlowCatchUp(d)
		} else {
			p.addLastingFault(d)
		}
		pause := d.between(0, pick(d, p.electionTimeout/2, 4*p.electionTimeout))
		p.addLasting(0, fmt.Sprint("wait ", pause), func(*raftGroup, *raftNode) { time.Sleep(pause) })
	}
}

// addLasting adds a step for the node that is so many places after the phase's first leader.
func (p *plan) addLasting(places int, what string, do func(*raftGroup, *raftNode)) {
	p.lastingSteps = append(p.lastingSteps, raftStep{
		fmt.Sprintf("for good: %s (the first leader + %d)", what, places),
		func(g *raftGroup) { do(g, g.nodeAfter(g.firstLeader, places)) },
	})
}

// addSlowDisks slows most disks, but keeps a commit within the decision timeout. With a bbolt log, a commit takes two
// syncs on the leader and then two on a follower.
func (p *plan) addSlowDisks(d dice) {
	slowest := p.electionTimeout * 2 / 5
	if p.raftLog == "bolt" {
		slowest /= 4
	}
	for places := range p.size(0) {
		if sync := pick(d, 0, slowest, slowest, d.between(slowest/4, slowest)); sync > 0 {
			p.addSlowDisk(places, sync)
		}
	}
}

// addBadDisk gives the disk of a node outside the quorum any speed at which the node keeps running. Most speeds are near
// the decision timeout and the election timeout, where the node's behaviour changes.
func (p *plan) addBadDisk(d dice, places int) {
	const slowest = 9 * time.Second // a node stops after a write of 20 s, and a write takes up to two syncs
	p.addSlowDisk(places, d.between(p.electionTimeout/8, pick(d, p.electionTimeout, p.electionTimeout, 2*p.electionTimeout, slowest)))
}

func (p *plan) addSlowDisk(places int, sync time.Duration) {
	p.addLasting(places, fmt.Sprint("a sync takes ", sync), func(_ *raftGroup, n *raftNode) { n.slowSync.Store(int64(sync)) })
}

func (p *plan) addLastingFault(d dice) {
	size := p.size(0)
	places := pick(d, 0, d.IntN(size))
	switch f := pick(d, linkFaults...); d.IntN(8) {
	case 0:
		p.addLasting(places, "crash", (*raftGroup).crashNode)
	case 1:
		action := pick(d, crashAndStart, transferLeadership, compactLog)
		p.addLasting(places, action.what, action.do)
	case 2:
		oneIn, stream := 1+d.IntN(3), d.Uint64()
		p.addLasting(places, fmt.Sprintf("silence one in %d connections", oneIn), func(g *raftGroup, n *raftNode) {
			d := newDice(p.seed, stream)
			g.silence(n, func(int) bool { return d.oneIn(oneIn) })
		})
	case 3, 4:
		further := 1 + d.IntN(size-1)
		p.addLasting(places, fmt.Sprintf("%s, only with that node + %d", f.what, further), func(g *raftGroup, n *raftNode) {
			g.breakLink(n, g.nodeAfter(n, further), f)
		})
	default:
		p.addLasting(places, f.what, func(g *raftGroup, n *raftNode) {
			for _, other := range g.nodes {
				g.breakLink(n, other, f)
			}
		})
	}
}

// addSlowCatchUp makes a follower miss a bulk load, and brings the follower back on slow links.
func (p *plan) addSlowCatchUp(d dice) {
	places := 1 + d.IntN(p.size(0)-1)
	p.bulkBytes, p.bandwidth = 5_000_000, 625_000
	if d.oneIn(2) {
		p.bulkBytes, p.bandwidth = 1_000_000, 125_000
	}
	p.addLasting(places, "crash", (*raftGroup).crashNode)
	p.addLasting(0, fmt.Sprintf("write %d bytes", p.bulkBytes), func(g *raftGroup, _ *raftNode) { g.loadBulk() })
	if d.oneIn(2) {
		p.addLasting(0, "compact the leader's log", func(g *raftGroup, _ *raftNode) { g.compactLeadersLog() })
	}
	p.addLasting(places, fmt.Sprintf("start on links of %d bytes a second", p.bandwidth), (*raftGroup).startOnSlowLinks)
	if d.oneIn(2) {
		after := d.between(time.Second, 5*time.Second)
		p.addLasting(places, fmt.Sprint("silence the transfer after ", after), func(g *raftGroup, n *raftNode) {
			time.Sleep(after)
			g.silenceTransfers(n)
		})
	}
}
