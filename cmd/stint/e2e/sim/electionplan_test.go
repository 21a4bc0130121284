//go:build unix

package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// electionPlan is the part of a plan for TestElections.
type electionPlan struct {
	electionTimeout time.Duration
	slowSyncs       int           // one in so many syncs is slow; 0: none
	writePause      time.Duration // the longest pause between a client's requests
	raftSteps       []raftStep    // one after the other
	lastingPlan
}

type raftStep struct {
	what string
	do   func(*raftGroup)
}

// raftAction is a fault, a repair or an operator's command for one node.
type raftAction struct {
	what string
	do   func(*raftGroup, *raftNode)
}

func cutLinks(what string, outgoing, incoming testnet.Fault) raftAction {
	return raftAction{what, func(g *raftGroup, n *raftNode) { g.setLinks(n, outgoing, incoming) }}
}

var (
	repairAll  = raftAction{"repair all", func(g *raftGroup, _ *raftNode) { g.repair() }}
	compactLog = raftAction{"take a snapshot", func(g *raftGroup, n *raftNode) { g.operate(n, (*raftProcess).compactLog) }}

	crashAndStart = raftAction{"crash and start", func(g *raftGroup, n *raftNode) {
		g.crashNode(n)
		g.startNode(n)
	}}
	transferLeadership = raftAction{"transfer the leadership", func(g *raftGroup, n *raftNode) {
		g.operate(n, func(p *raftProcess) error { return p.Transfer("") })
	}}

	// raftOutages last until a repair.
	raftOutages = []raftAction{
		{"crash", (*raftGroup).crashNode},
		{"crash after a write that reaches nobody", func(g *raftGroup, n *raftNode) {
			g.setLinks(n, testnet.Fault{Refuse: true}, testnet.Fault{})
			g.sendWrite(n)
			time.Sleep(g.plan.syncTime + time.Millisecond)
			g.crashNode(n)
		}},
		cutLinks("drop its traffic", testnet.Fault{Drop: true}, testnet.Fault{Drop: true}),
		cutLinks("hold its traffic", testnet.Fault{Hold: true}, testnet.Fault{Hold: true}),
		cutLinks("refuse its connections", testnet.Fault{Refuse: true}, testnet.Fault{Refuse: true}),
		cutLinks("drop what it sends", testnet.Fault{Drop: true}, testnet.Fault{}),
	}

	raftActions = append([]raftAction{
		compactLog,
		cutLinks("hold what it receives", testnet.Fault{}, testnet.Fault{Hold: true}),
		{"delay its traffic", func(g *raftGroup, n *raftNode) {
			delay := testnet.Fault{Delay: g.plan.electionTimeout / 8}
			g.setLinks(n, delay, delay)
		}},
		crashAndStart,
		{"repair all and crash", func(g *raftGroup, n *raftNode) {
			g.repair()
			g.crashNode(n)
		}},
		transferLeadership,
		{"demote and promote", func(g *raftGroup, n *raftNode) {
			g.operate(n, func(p *raftProcess) error {
				_ = p.Demote(n.name) // the outcome may be unknown
				return p.Promote(n.name)
			})
		}},
	}, raftOutages...)

	// The moments of an election, and the moments of a node that catches up. Repeats are weights.
	electionMoments = []moment{atTerm, atVote, atVote, atFirstEntry, atFirstEntry, atFirstEntry, atRead}
	catchUpMoments  = []moment{atInstall, atInstall, atTruncation, atAfterInstall, atAfterInstall}
)

// drawSlowSync is up to a little more than an election timeout.
func (p *electionPlan) drawSlowSync(d dice) time.Duration {
	return d.between(2*time.Millisecond, pick(d, p.electionTimeout/2, p.electionTimeout*5/4))
}

func newElectionPlan(seed uint64) *plan {
	d := newDice(seed, 0)
	p := &plan{seed: seed}
	p.shards = []int{pick(d, 3, 3, 3, 3, 5)}
	p.raftLog = pick(d, "wal", "wal", "bolt")
	// Raft's backoff does not scale with the timeout, so a short timeout widens the races around a retry.
	p.electionTimeout = 100 * time.Millisecond
	if d.oneIn(8) {
		p.electionTimeout = time.Second
	}
	p.syncTime = pick(d, 0, p.electionTimeout/100, p.electionTimeout/20)
	p.slowSyncs = pick(d, 0, 100, 30, 8)
	p.writePause = pick(d, p.electionTimeout/2, 2*p.electionTimeout, 8*p.electionTimeout)
	for range 2 + d.IntN(3) {
		if d.oneIn(3) {
			p.addCatchUp(d)
		} else {
			p.addAfterLeader(0, pick(d, raftOutages...))
			p.addAimed(d, pick(d, electionMoments...))
		}
		for d.oneIn(3) {
			p.addAimed(d, pick(d, atVote, atFirstEntry, atTruncation, atAppend, atRead))
		}
		p.addPause(d.between(0, 2*p.electionTimeout))
		p.addStep((*raftGroup).repair, "repair all")
		p.addPause(d.between(0, p.electionTimeout))
	}
	p.addLastingFaults()
	return p
}

// addCatchUp makes a node miss entries that the leader then compacts.
func (p *electionPlan) addCatchUp(d dice) {
	p.addAfterLeader(d.IntN(2), pick(d, raftOutages...))
	p.addPause(p.electionTimeout)
	p.addAfterLeader(0, compactLog)
	if d.oneIn(4) {
		p.addAimed(d, atOwnSnapshot)
	}
	p.addPause(p.electionTimeout / 4)
	p.addStep((*raftGroup).repair, "repair all")
	p.addAimed(d, pick(d, catchUpMoments...))
}

func (p *electionPlan) addStep(do func(*raftGroup), format string, args ...any) {
	p.raftSteps = append(p.raftSteps, raftStep{fmt.Sprintf(format, args...), do})
}

func (p *electionPlan) addPause(pause time.Duration) {
	p.addStep(func(*raftGroup) { time.Sleep(pause) }, "wait %v", pause)
}

// addAfterLeader waits for a leader, and acts on the node that is so many places after the leader. The leader also
// gets a write, which leaves an isolated leader with an uncommitted entry.
func (p *electionPlan) addAfterLeader(places int, action raftAction) {
	p.addStep(func(g *raftGroup) {
		var leader *raftNode
		found := testnet.Await(4*p.electionTimeout, func() bool {
			leader = g.findLeader()
			return leader != nil
		})
		if found {
			action.do(g, g.nodeAfter(leader, places))
			g.sendWrite(leader)
		}
	}, "the leader + %d: %s", places, action.what)
}

func (g *raftGroup) sendWrite(n *raftNode) {
	if p := n.process.Load(); p != nil {
		g.background.Go(func() { g.counter.send(p, true) })
	}
}

func (g *raftGroup) nodeAfter(n *raftNode, places int) *raftNode {
	return g.nodes[(slices.Index(g.nodes, n)+places)%len(g.nodes)]
}

// addAimed aims an action at a moment. The action comes during the moment's sync, or just after that sync.
func (p *electionPlan) addAimed(d dice, m moment) {
	t := trap{moment: m, sync: p.drawSlowSync(d)}
	if slices.Contains(electionMoments, m) && d.oneIn(3) {
		t.skip = 1 + d.IntN(3)
	}
	delay := d.between(0, t.sync)
	if d.oneIn(4) {
		delay = t.sync + testnet.Latency/2
	}
	places := pick(d, 0, 0, 1, 2)
	action := pick(d, raftActions...)
	if !slices.Contains(catchUpMoments, m) && d.oneIn(2) {
		action = repairAll
	}
	p.addStep(func(g *raftGroup) {
		if n := g.awaitMoment(t); n != nil {
			g.aimedAt = append(g.aimedAt, m)
			time.Sleep(delay)
			action.do(g, g.nodeAfter(n, places))
		}
	}, "%s (number %d) takes %v; after %v, that node + %d: %s", m, t.skip+1, t.sync, delay, places, action.what)
}

func (p *plan) describeElections() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %d nodes, election timeout %v, Raft log %s, sync up to %v, one in %d slow, pauses of clients up to %v\n",
		p.seed, p.size(0), p.electionTimeout, p.raftLog, p.syncTime, p.slowSyncs, p.writePause)
	for _, s := range slices.Concat(p.raftSteps, p.lastingSteps) {
		fmt.Fprintln(&b, s.what)
	}
	fmt.Fprintf(&b, "repair the quorum of the first leader + %v\n", p.quorum)
	return b.String()
}
