// Package peer finds out which node is at an address. It has a node's description of itself (info.go), the call that
// requests the description (probe.go), and helpers for addresses and lists of members (addr.go).
package peer

import (
	"slices"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// Info is what a node says about itself in reply to a probe. The JSON is part of the node protocol.
type Info struct {
	ID, Node, Addr string
	Cluster        string
	Member         bool     // the node has started Raft
	Join           []string // the node's seed addresses, sorted
	Expect         int
	Level          int // the newest format level that the node supports
	Servers        []state.Server
	Leader         string // the leader's Raft ID; empty if unknown
	LeaderAddr     string
	Import         bool // the node has an import file to bootstrap a cluster from

	Declared []string    `json:",omitempty"` // the sorted addresses in the node's members file
	Demoted  bool        `json:",omitempty"` // the node has caught up, but stays a non-voter until it is explicitly promoted
	Stopping bool        `json:",omitempty"` // the node is shutting down, so it must not be promoted
	Hints    []port.Hint `json:",omitempty"`

	AwaitsRestore bool `json:",omitempty"` // the node waits for a backup, and will not bootstrap an empty cluster
	Restoring     bool `json:",omitempty"` // the node is about to install a backup, or has done so

	ProbedAddr string `json:"-"` // the address at which the node replied; set locally by Probe and ProbeAll
}

// HasMember reports whether the node's newest configuration has the member with this ID.
func (n Info) HasMember(id string) bool {
	return slices.ContainsFunc(n.Servers, func(s state.Server) bool { return s.ID == id })
}

// FindLeader returns the leader according to the given probe replies. A node that reports itself as the leader
// takes precedence.
func FindLeader(members []Info) (id, addr string) {
	for _, n := range members {
		switch n.Leader {
		case "":
		case n.ID:
			return n.ID, n.ProbedAddr
		default:
			id, addr = n.Leader, n.LeaderAddr
		}
	}
	return id, addr
}
