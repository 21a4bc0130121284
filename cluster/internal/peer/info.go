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
	Member         bool     // it takes part in Raft
	Join           []string // sorted
	Expect         int
	Level          int    // newest format level it knows
	Durability     string // strict: older versions ask for it
	Servers        []state.Server
	Leader         string // ID
	LeaderAddr     string
	Import         bool // it has a state for the new cluster

	// Since version 7 of the protocol.
	Declared []string    `json:",omitempty"` // the sorted addresses of its members file
	Demoted  bool        `json:",omitempty"` // it has caught up, and gets no vote until it is promoted
	Stopping bool        `json:",omitempty"` // it is in its shutdown delay, so it must not be given a vote
	Hints    []port.Hint `json:",omitempty"`

	AwaitsRestore bool `json:",omitempty"` // it takes part in no new cluster without a state
	Restoring     bool `json:",omitempty"` // it is about to install a backup, or has done so

	ProbedAddr string `json:"-"` // the address at which the node replied; the caller sets it
}

// HasMember reports whether the node's newest configuration has the member with this ID.
func (n Info) HasMember(id string) bool {
	return slices.ContainsFunc(n.Servers, func(s state.Server) bool { return s.ID == id })
}

// FindLeader returns the leader that members name. The word of the leader itself counts most.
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
