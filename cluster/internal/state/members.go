package state

import (
	"strings"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine/gap"
)

// Settings are what all members of a cluster have to agree on.
type Settings struct {
	ClusterID string `json:"cluster_id"`
	Level     int    `json:"level"` // of entries and snapshots

	// Loss is what a restore, a recovery or a lost shard has cost, until a leader has stored its gap. Older versions ignore it.
	Loss gap.Loss `json:"loss,omitzero"`
}

// Member is what a node tells the others about itself, so that each of them can tell
// clients where the leader is.
type Member struct {
	ID       string   `json:"id"`      // of Raft: the name and a random part
	Node     string   `json:"node"`    // the name its operator gave it
	Addr     string   `json:"addr"`    // of its Raft port
	Clients  []string `json:"clients"` // where it serves clients
	MaxLevel int      `json:"max_level"`
	Version  string   `json:"version"`        // of the program
	Hold     bool     `json:"hold,omitempty"` // it gets no vote until an operator says so

	// Replaced: this node has lost its folder and was removed. It stays in the list
	// until the node that takes its place is a member.
	Replaced bool `json:"replaced,omitempty"`

	// CertificateExpiry is that of its Raft certificate, in Unix seconds; 0: none. From format level 5.
	CertificateExpiry int64 `json:"certificate_expiry,omitempty"`

	// ClusterAddr is where it serves Redis Cluster clients; empty: nowhere. From format level 8.
	ClusterAddr string `json:"cluster_addr,omitempty"`
}

// Server is one node of Raft's configuration.
type Server struct {
	ID    string `json:"id"`
	Addr  string `json:"addr"`
	Voter bool   `json:"voter"`
}

// Name returns the name that the operator gave the node: its ID without the random part.
func (s Server) Name() string {
	if i := strings.LastIndexByte(s.ID, '.'); i > 0 {
		return s.ID[:i]
	}
	return s.ID
}

// Servers lists the nodes of Raft's configuration.
func Servers(c raft.Configuration) (list []Server) {
	for _, s := range c.Servers {
		list = append(list, Server{string(s.ID), string(s.Address), s.Suffrage == raft.Voter})
	}
	return list
}
