package splitbrain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// Side is one node's cluster, or a single server, as that node knows it.
type Side struct {
	Addr    string         // of this node
	Listed  []string       // the addresses at which its cluster is to be
	Cluster string         // empty: it has none
	Members []state.Server // a single server is its own member
	Alive   []string       // the addresses of the members that respond
	Waiting bool           // it has no cluster yet, but a state for a new one

	ByJoin    bool // Listed includes --join, which may still name former members
	HasLeader bool // its cluster has a leader, or it is a single server
	outvoted  bool // by the last verdict; the Detector sets it
}

// Verdict is what a node makes of its rivals. The zero value means that it has none.
type Verdict struct {
	Text     string // for operators
	Outvoted bool   // this node must decide nothing
}

// hasState is false for an empty node, which joins any cluster.
func (s Side) hasState() bool { return s.Waiting || len(s.Members) > 0 }

func (s Side) memberAddrs() []string { return peer.Addrs(s.Members) }

// conflictsWith reports whether a node has another state, and one of the two sides expects the other as a member.
func (s Side) conflictsWith(n peer.Info) bool {
	if !s.hasState() || n.Addr != n.ProbedAddr { // a stale name has led to an unrelated node
		return false
	}
	foreign := n.Cluster != "" && n.Cluster != s.Cluster
	imports := n.Cluster == "" && n.Import && !s.Waiting
	expectsThis := slices.Contains(n.Declared, s.Addr) || slices.Contains(peer.Addrs(n.Servers), s.Addr)
	return (foreign || imports) && (slices.Contains(s.expectedAddrs(), n.ProbedAddr) || expectsThis)
}

// expectedAddrs returns the addresses at which no other cluster may be. That of a former member may have been reused.
func (s Side) expectedAddrs() []string {
	if s.ByJoin && !s.Waiting {
		return s.memberAddrs()
	}
	return slices.Concat(s.Listed, s.memberAddrs())
}

// sharesHistory reports whether a rival knows a member of this side by its ID. Only a recovery gives an ID another
// cluster. The survivors are then a minority by design, and the dropped nodes exclude themselves.
func (s Side) sharesHistory(n peer.Info) bool {
	return slices.ContainsFunc(s.Members, func(m state.Server) bool { return n.HasMember(m.ID) })
}

// isMajority reports whether addrs has most of the listed addresses.
func (s Side) isMajority(addrs []string) bool {
	count := 0
	for _, addr := range s.Listed {
		if slices.Contains(addrs, addr) {
			count++
		}
	}
	return 2*count > len(s.Listed)
}

// isOutvotedBy reports whether a rival's cluster works, and has most of the listed addresses. A stale directory lists a
// majority too, but gets no leader. An election on the other side does not reverse the verdict.
func (s Side) isOutvotedBy(n peer.Info) bool {
	works := n.Leader != "" || s.outvoted
	others := slices.DeleteFunc(peer.Addrs(n.Servers), func(addr string) bool { return addr == s.Addr })
	return works && s.isMajority(others) && !s.sharesHistory(n)
}

// verdictForConflicts decides whether this side goes on. It does while it has a majority of the listed addresses. It also does
// if no other side has one, as when a single server grows and one new node has a stale directory: otherwise nobody would
// decide. Only a rival at a listed address can outvote it. The text advises emptying only the side without the majority.
func (s Side) verdictForConflicts(conflicts []peer.Info) Verdict {
	if len(conflicts) == 0 {
		return Verdict{}
	}
	held := slices.DeleteFunc(s.memberAddrs(), func(addr string) bool {
		return slices.ContainsFunc(conflicts, func(n peer.Info) bool { return n.ProbedAddr == addr })
	})
	hasMajority := s.isMajority(held)
	listed := slices.DeleteFunc(slices.Clone(conflicts), func(n peer.Info) bool { return !slices.Contains(s.Listed, n.ProbedAddr) })
	if !slices.Contains(s.Listed, s.Addr) { // such a list may be another cluster's, deployed here by mistake
		listed = nil
	}

	who := describeConflicts(conflicts)
	switch {
	case !hasMajority && slices.ContainsFunc(listed, s.isOutvotedBy):
		return Verdict{Outvoted: true, Text: who + ". This node lacks a majority of the listed nodes, so it decides nothing. " +
			"If the list is wrong, correct it. To join that cluster, stop this node, move its data directory away and start it again; its usage is not carried over"}
	case slices.ContainsFunc(conflicts, s.sharesHistory):
		return Verdict{Text: who + ". A quorum recovery has separated the two sides: run stint recover on each node that was to be kept. " +
			"stint status on a dropped node says how to back it up"}
	case hasMajority && s.HasLeader && len(listed) > 0:
		return Verdict{Text: who + ". This node's cluster has a majority of the listed nodes, and goes on. If the list is right, " +
			"stop " + joinAddrs(listed) + ", move the data directory there away, and start it with this node's list"}
	case len(listed) == 0:
		return Verdict{Text: who + ". The two sides disagree about the members, and each grants the full limit: " +
			"compare their lists, correct the wrong one, and run stint status again"}
	}
	return Verdict{Text: who + ". No side has a majority of the listed nodes running, and each that decides grants the full limit: " +
		"correct the list, or back up all sides and decide whose data to keep"}
}

// describeConflicts has a clause for each rival.
func describeConflicts(conflicts []peer.Info) string {
	var clauses []string
	for _, n := range conflicts {
		switch n.Cluster {
		case SingleServerCluster:
			clauses = append(clauses, fmt.Sprintf("the node at %s runs as a single server", n.ProbedAddr))
		case "":
			clauses = append(clauses, fmt.Sprintf("node %.64s at %s has a state of its own", n.Node, n.ProbedAddr))
		default:
			clauses = append(clauses, fmt.Sprintf("node %.64s at %s is in another cluster, %.64s", n.Node, n.ProbedAddr, n.Cluster))
		}
	}
	return strings.Join(clauses, "; ")
}

func joinAddrs(nodes []peer.Info) string {
	var names []string
	for _, n := range nodes {
		names = append(names, "the node at "+n.ProbedAddr)
	}
	return strings.Join(names, " and ")
}
