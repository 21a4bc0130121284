package splitbrain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// Side describes the local side of a possible split brain: this node's cluster, or a single server.
type Side struct {
	Addr    string         // this node's Raft address
	Listed  []string       // the configured addresses of the cluster's nodes
	Cluster string         // the cluster ID; empty if the node has none
	Members []state.Server // the Raft members; a single server lists only itself
	Alive   []string       // the addresses of the members that respond
	Waiting bool           // the node has an import file, and is waiting to bootstrap a cluster

	ByJoin    bool // Listed includes the --join addresses, some of which may belong to former members
	HasLeader bool // the cluster has a leader; always true for a single server
	outvoted  bool // the previous verdict was Outvoted; set by the Detector
}

// Verdict is the result of split-brain detection. The zero value means that no split brain was found.
type Verdict struct {
	Text     string // a description and advice for operators
	Outvoted bool   // the other side has the majority, so this node must stop serving
}

// hasState reports whether this side has data. An empty node cannot cause a split brain, because it joins any
// cluster.
func (s Side) hasState() bool { return s.Waiting || len(s.Members) > 0 }

func (s Side) memberAddrs() []string { return peer.Addrs(s.Members) }

// conflictsWith reports whether n is on the other side of a split brain: n has independent data, and one side
// expects the other as a member.
func (s Side) conflictsWith(n peer.Info) bool {
	if !s.hasState() || n.Addr != n.ProbedAddr { // a differing address means that stale DNS led to an unrelated node
		return false
	}
	foreign := n.Cluster != "" && n.Cluster != s.Cluster
	imports := n.Cluster == "" && n.Import && !s.Waiting
	expectsThis := slices.Contains(n.Declared, s.Addr) || slices.Contains(peer.Addrs(n.Servers), s.Addr)
	return (foreign || imports) && (slices.Contains(s.expectedAddrs(), n.ProbedAddr) || expectsThis)
}

// expectedAddrs returns the addresses that must not belong to another cluster. For a running cluster it ignores
// --join, which may list former members whose addresses have been reused.
func (s Side) expectedAddrs() []string {
	if s.ByJoin && !s.Waiting {
		return s.memberAddrs()
	}
	return slices.Concat(s.Listed, s.memberAddrs())
}

// sharesHistory reports whether n's configuration contains the Raft ID of a member of this side, which happens only
// after a quorum recovery. The majority rule does not apply then: the survivors are a minority by design, and the
// dropped nodes stop serving by themselves.
func (s Side) sharesHistory(n peer.Info) bool {
	return slices.ContainsFunc(s.Members, func(m state.Server) bool { return n.HasMember(m.ID) })
}

// isMajority reports whether addrs contains more than half of s.Listed.
func (s Side) isMajority(addrs []string) bool {
	count := 0
	for _, addr := range s.Listed {
		if slices.Contains(addrs, addr) {
			count++
		}
	}
	return 2*count > len(s.Listed)
}

// isOutvotedBy reports whether n's cluster has a leader and a majority of the listed addresses. A leader is
// required, because a node with a stale data directory may also claim a majority. Once outvoted, this side stays
// outvoted while the other side holds an election.
func (s Side) isOutvotedBy(n peer.Info) bool {
	works := n.Leader != "" || s.outvoted
	others := slices.DeleteFunc(peer.Addrs(n.Servers), func(addr string) bool { return addr == s.Addr })
	return works && s.isMajority(others) && !s.sharesHistory(n)
}

// verdictForConflicts decides whether this side keeps serving. This side stops only if it lacks a majority of the
// listed addresses, and a conflicting node at a listed address belongs to a cluster that has the majority. The
// verdict advises wiping only the minority side.
//
// If no side has a majority, all sides keep serving, because otherwise none would. This can happen when a single
// server grows into a cluster and one new node has a stale directory.
func (s Side) verdictForConflicts(conflicts []peer.Info) Verdict {
	if len(conflicts) == 0 {
		return Verdict{}
	}
	held := slices.DeleteFunc(s.memberAddrs(), func(addr string) bool {
		return slices.ContainsFunc(conflicts, func(n peer.Info) bool { return n.ProbedAddr == addr })
	})
	hasMajority := s.isMajority(held)
	listed := slices.DeleteFunc(slices.Clone(conflicts), func(n peer.Info) bool { return !slices.Contains(s.Listed, n.ProbedAddr) })
	if !slices.Contains(s.Listed, s.Addr) { // distrust a list that omits this node: it may have been meant for another cluster
		listed = nil
	}

	who := describeConflicts(conflicts)
	switch {
	case !hasMajority && slices.ContainsFunc(listed, s.isOutvotedBy):
		return Verdict{Outvoted: true, Text: who + ". This node lacks a majority of the listed nodes, so it does not serve clients. " +
			"If the list is wrong, correct it. To join that cluster, stop this node, move its data directory away and start it again; its usage is not carried over"}
	case slices.ContainsFunc(conflicts, s.sharesHistory):
		return Verdict{Text: who + ". A quorum recovery has separated the two sides: run stint recover on each node that was to be kept. " +
			"stint status on a dropped node says how to back it up"}
	case hasMajority && s.HasLeader && len(listed) > 0:
		return Verdict{Text: who + ". This node's cluster has a majority of the listed nodes, and keeps serving. If the list is right, " +
			"stop " + formatNodeList(listed) + ", move the data directory there away, and start it with this node's list"}
	case len(listed) == 0:
		return Verdict{Text: who + ". The two sides disagree about the members, and each grants the full limit: " +
			"compare their lists, correct the wrong one, and run stint status again"}
	}
	return Verdict{Text: who + ". No side has a majority of the listed nodes running, and each serving side grants the full limit: " +
		"correct the list, or back up all sides and decide whose data to keep"}
}

// describeConflicts describes each conflicting node for Verdict.Text.
func describeConflicts(conflicts []peer.Info) string {
	var clauses []string
	for _, n := range conflicts {
		switch n.Cluster {
		case SingleServerCluster:
			clauses = append(clauses, fmt.Sprintf("the node at %s runs as a single server", n.ProbedAddr))
		case "":
			clauses = append(clauses, fmt.Sprintf("node %.64s at %s has its own data to bootstrap a cluster from", n.Node, n.ProbedAddr))
		default:
			clauses = append(clauses, fmt.Sprintf("node %.64s at %s is in another cluster, %.64s", n.Node, n.ProbedAddr, n.Cluster))
		}
	}
	return strings.Join(clauses, "; ")
}

func formatNodeList(nodes []peer.Info) string {
	var names []string
	for _, n := range nodes {
		names = append(names, "the node at "+n.ProbedAddr)
	}
	return strings.Join(names, " and ")
}
