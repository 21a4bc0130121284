//go:build unix

package sim

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
)

const (
	// livenessBound is the bound of docs/operate/failures.md. The time to transfer what a node lacks comes on top.
	livenessBound = 30 * time.Second

	// steadyTimeouts is how long the cluster must then stay well, in election timeouts. A leader that resigns again
	// and again would need eight for each round.
	steadyTimeouts = 10

	lagSurveys = 4 // how far a node that has caught up may lag: two election timeouts

	// vagueReason is all that a node says if it does not know why it has no leader.
	vagueReason = "no leader is known: a quorum is unreachable, or an election is in progress"

	// Events for the coverage.
	outsiderLeads moment = "a node outside the quorum keeps leading"
	nodeUnready   moment = "a running node stays unready"
)

// runLastingFaults is the last phase of a run. It repairs only a quorum, and checks liveness while the other faults
// stay.
func (g *raftGroup) runLastingFaults() {
	if !g.awaitAllVoters() {
		return
	}
	for _, s := range g.plan.lastingSteps {
		s.do(g)
	}
	var quorum []*raftNode
	for _, places := range g.plan.quorum {
		quorum = append(quorum, g.nodeAfter(g.firstLeader, places))
	}
	for _, n := range quorum {
		for _, other := range quorum {
			g.setLink(n, other, testnet.Fault{})
		}
		g.startNode(n)
	}
	bound := livenessBound
	if g.plan.bulkBytes > 0 {
		bound += time.Duration(g.plan.bulkBytes) * time.Second / time.Duration(g.plan.bandwidth)
	}
	g.awaitLiveness(quorum, bound)
}

// awaitAllVoters undoes the demotions of earlier phases, so that any majority of the nodes is a quorum.
func (g *raftGroup) awaitAllVoters() bool {
	g.background.Wait()
	lacksVotes := func(n *raftNode) bool {
		p := n.process.Load()
		return p == nil || p.Status().Voters < len(g.nodes)
	}
	allVote := testnet.Await(livenessBound, func() bool {
		g.firstLeader = g.findLeader()
		if g.firstLeader == nil {
			return false
		}
		leader := g.firstLeader.process.Load()
		for _, member := range leader.Status().Nodes {
			if !member.Voter {
				_ = leader.Promote(member.NodeID) // the next poll tries again
			}
		}
		return !slices.ContainsFunc(g.nodes, lacksVotes)
	})
	if !allVote {
		g.violate(stuck, "not all nodes vote%s", g.describeNodes())
	}
	return allVote
}

// awaitLiveness probes all nodes until they have been well for a while.
func (g *raftGroup) awaitLiveness(quorum []*raftNode, bound time.Duration) {
	begun := time.Now()
	wellSince := begun
	var earlier []survey
	for time.Since(wellSince) < steadyTimeouts*g.plan.electionTimeout {
		current := g.surveyNodes()
		broken, why := current.judge(quorum, earlier, g.isCutOff)
		if broken != "" {
			wellSince = time.Now()
		}
		if wellSince.Sub(begun) > bound {
			g.violate(broken, "after %v, %s%s", bound, why, g.describeNodes())
			return
		}
		earlier = append(earlier, current)
		time.Sleep(g.plan.electionTimeout / 2)
	}
	for n, p := range earlier[len(earlier)-1] {
		if p.leaderTerm != 0 && !slices.Contains(quorum, n) {
			g.aimedAt = append(g.aimedAt, outsiderLeads)
		}
		if !p.ready {
			g.aimedAt = append(g.aimedAt, nodeUnready)
		}
	}
}

// isCutOff reports whether a link between a node and any of the others has a fault. A slow link is no fault.
func (g *raftGroup) isCutOff(n *raftNode, others []*raftNode) bool {
	isBroken := func(from, to *raftNode) bool {
		f := g.links[[2]*raftNode{from, to}]
		return f != testnet.Fault{Bandwidth: f.Bandwidth}
	}
	return slices.ContainsFunc(others, func(other *raftNode) bool { return isBroken(n, other) || isBroken(other, n) })
}

// probe is what a write through a node, /readyz and stint status show.
type probe struct {
	written    int64 // the reply to the write; 0 if the write was not decided
	applied    int64
	ready      bool
	serving    bool
	why        string
	leaderTerm uint64 // 0 unless the node leads
	slowLeader bool   // the node says that its leader is waiting for its disk
}

// survey has a probe of each running node.
type survey map[*raftNode]*probe

func (g *raftGroup) surveyNodes() survey {
	s := survey{}
	var probes sync.WaitGroup
	defer probes.Wait()
	for _, n := range g.nodes {
		p := n.process.Load()
		if p == nil {
			continue
		}
		result := new(probe)
		s[n] = result
		probes.Go(func() {
			result.written, _ = g.counter.send(p, true)
			result.applied = g.counter.checkApplied(n.name, p.keyspace)
			status := p.Status()
			result.ready, result.why = status.Ready()
			result.serving = status.Serving
			result.slowLeader = status.Leader != nil && status.Leader.WaitsFor == store.WaitDisk
			if status.State == "leader" {
				result.leaderTerm = status.Term
			}
		})
	}
	return s
}

// judge returns an invariant that does not hold yet, or "". A leader outside the quorum excuses the quorum only if the
// leader is cut off from a part of it. A bad disk alone is no excuse.
func (s survey) judge(quorum []*raftNode, earlier []survey, isCutOff func(*raftNode, []*raftNode) bool) (broken invariant, why string) {
	var outsiderKeepsLeading bool
	var written int64
	if len(earlier) >= lagSurveys {
		for n, before := range earlier[len(earlier)-lagSurveys] {
			written = max(written, before.written)
			keepsLeading := before.leaderTerm != 0 && s[n].leaderTerm == before.leaderTerm
			outsiderKeepsLeading = outsiderKeepsLeading || (keepsLeading && isCutOff(n, quorum))
		}
	}
	for n, p := range s {
		explained := !p.serving && p.why != "" && p.why != vagueReason
		// A leader that cannot hand over may make only some commits late. Nodes then stay ready, but name that disk.
		someCommitsLate := outsiderKeepsLeading && p.slowLeader
		if p.written == 0 && !explained && !someCommitsLate {
			return unexplained, fmt.Sprintf("%s has %+v", n.name, *p)
		}
	}
	for _, n := range quorum {
		p := s[n]
		well := p != nil && p.written != 0 && p.ready && p.applied >= written
		if !well && !outsiderKeepsLeading {
			return quorumStuck, fmt.Sprintf("%s has %+v", n.name, p)
		}
	}
	return "", ""
}
