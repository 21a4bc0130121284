// Package identity keeps what a node knows about itself in Raft's stable store: its name, its ID and its cluster
// (identity.go), and marks such as "removed" and "diverged" (mark.go).
package identity

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
)

// SoloNode is the name of a node that has no cluster.
const SoloNode = "solo"

// Keys in the stable store.
var (
	keyNode        = []byte("stint/node")
	keyIncarnation = []byte("stint/incarnation")
	keyCluster     = []byte("stint/cluster")
)

// Node is the node identity that is stored in a data directory.
type Node struct {
	Name    string
	Cluster string // the cluster's ID; empty until the node has bootstrapped or joined one

	incarnation string
}

// ServerID returns the node's Raft ID: its name and a random suffix that is generated with the data directory. A
// node that loses its directory therefore becomes a new Raft server, and is not bound by the votes that it has
// forgotten.
func (n Node) ServerID() string { return n.Name + "." + n.incarnation }

// NodeName returns the name in a Raft ID.
func NodeName(serverID string) string { return state.Server{ID: serverID}.Name() }

// Load reads an identity. The result is zero for a new directory.
func Load(s raft.StableStore) (Node, error) {
	name, nameErr := ReadString(s, keyNode)
	incarnation, incarnationErr := ReadString(s, keyIncarnation)
	cluster, clusterErr := ReadString(s, keyCluster)
	return Node{Name: name, Cluster: cluster, incarnation: incarnation}, errors.Join(nameErr, incarnationErr, clusterErr)
}

// LoadOrCreate loads the node's identity, or creates one if the data directory is new. It fails if the directory
// belongs to a node with a different name. dir is used only in error messages.
func LoadOrCreate(s raft.StableStore, dir, name string) (Node, error) {
	if err := checkOwner(s, dir, name); err != nil {
		return Node{}, err
	}
	incarnation, err := ReadString(s, keyIncarnation)
	if err != nil {
		return Node{}, err
	}
	if incarnation == "" {
		incarnation = RandomID()
		if err := s.Set(keyNode, []byte(name)); err != nil {
			return Node{}, fmt.Errorf("write the identity of the node: %w", err)
		}
		// Write keyIncarnation last. After a crash between the two writes, the next start then rewrites both keys.
		if err := s.Set(keyIncarnation, []byte(incarnation)); err != nil {
			return Node{}, fmt.Errorf("write the identity of the node: %w", err)
		}
	}
	cluster, err := ReadString(s, keyCluster)
	return Node{Name: name, Cluster: cluster, incarnation: incarnation}, err
}

// checkOwner returns an error if the directory belongs to a node with another name.
func checkOwner(s raft.StableStore, dir, name string) error {
	owner, err := ReadString(s, keyNode)
	if err != nil {
		return err
	}
	switch {
	case owner == "" || owner == name:
		return nil
	case owner == SoloNode:
		return fmt.Errorf("the directory %s belongs to a server without a cluster: to create a cluster from its data, start the server as before, copy the state with stint backup FILE --from ADDR, and stint restore FILE into an empty directory for node %q", dir, name)
	case name == SoloNode:
		return fmt.Errorf("the directory %s belongs to node %q of a cluster: start it with its original --node-id, --raft-addr and --join", dir, owner)
	default:
		return fmt.Errorf("the directory %s belongs to node %q, and this node is %q: use a different directory, or correct --node-id", dir, owner, name)
	}
}

// StoreCluster records the ID of the node's cluster.
func StoreCluster(s raft.StableStore, id string) error {
	if err := s.Set(keyCluster, []byte(id)); err != nil {
		return fmt.Errorf("write the identity of the cluster: %w", err)
	}
	return nil
}

// RandomID returns 16 random hexadecimal digits.
func RandomID() string {
	b := make([]byte, 8)
	_, _ = rand.Read(b) // crypto/rand.Read never returns an error
	return hex.EncodeToString(b)
}

// ReadString returns the value of a key in the stable store, or "" if the key is missing.
func ReadString(s raft.StableStore, key []byte) (string, error) {
	b, err := s.Get(key)
	if err != nil && err.Error() != "not found" { // Raft itself detects a missing key by this text
		return "", fmt.Errorf("read the identity of the node: %w", err)
	}
	return string(b), nil
}
