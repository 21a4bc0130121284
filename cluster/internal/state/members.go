package state

import (
	"strings"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine/gap"
)

// Settings are the replicated, cluster-wide settings.
type Settings struct {
	ClusterID string `json:"cluster_id"`
	Level     int    `json:"level"` // format level of entries and snapshots

	// Loss describes usage lost in a restore, in a quorum recovery or with a lost shard. It is kept here until a
	// leader has stored it as a gap in the usage history.
	Loss gap.Loss `json:"loss,omitzero"`
}

// Member is the replicated metadata of one node. It lets every node tell clients where the leader is.
type Member struct {
	ID       string   `json:"id"`      // Raft ID: the node name and a random suffix
	Node     string   `json:"node"`    // node name, chosen by the operator
	Addr     string   `json:"addr"`    // Raft address
	Clients  []string `json:"clients"` // addresses for client connections
	MaxLevel int      `json:"max_level"`
	Version  string   `json:"version"`        // stint version
	Hold     bool     `json:"hold,omitempty"` // the node stays a non-voter until an operator promotes it

	// Replaced means that the node lost its data directory and was removed. It stays listed until its replacement
	// has joined.
	Replaced bool `json:"replaced,omitempty"`

	// CertificateExpiry is when the node's Raft certificate expires, in Unix seconds, or 0 without a certificate.
	// It requires format level 5.
	CertificateExpiry int64 `json:"certificate_expiry,omitempty"`

	// ClusterAddr is the node's address for Redis Cluster clients, if any. It requires format level 8.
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
