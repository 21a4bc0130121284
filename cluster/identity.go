package cluster

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
)

// SoloNode is the name of a node that has no cluster.
const SoloNode = "solo"

// Keys of what a node knows about itself, in the stable store.
var (
	keyNode        = []byte("stint/node")
	keyIncarnation = []byte("stint/incarnation")
	keyCluster     = []byte("stint/cluster")
	keyRemoved     = []byte("stint/removed")  // a mark, while the node knows that it is no member
	keyDiverged    = []byte("stint/diverged") // a mark that says why the state must not be used: see diverge.go
	keyImport      = []byte("stint/import")   // "begun" from the founding until the state of ImportFile is applied
)

// serverID is the ID of a node in Raft. Its random part is created with the folder. A node that has lost its
// folder is therefore a new node, and the votes of the old one do not bind it.
func serverID(node, incarnation string) string { return node + "." + incarnation }

// nodeOf is the name of the node with this ID.
func nodeOf(id string) string { return state.Server{ID: id}.Name() }

// identify reads the ID of this node, or makes one for a new folder.
func (g *Group) identify() error {
	node, err := getString(g.cfg.Log, keyNode)
	if err != nil {
		return err
	}
	switch {
	case node == "" || node == g.cfg.NodeID:
	case node == SoloNode:
		return fmt.Errorf("the folder %s is that of a server without a cluster: to begin one with its state, start the server as before, copy the state with stint backup FILE --from ADDR, and stint restore FILE into an empty folder for node %q", g.cfg.Dir, g.cfg.NodeID)
	case g.cfg.NodeID == SoloNode:
		return fmt.Errorf("the folder %s is that of node %q of a cluster: start it with the --node-id, --raft-addr and --join that it had", g.cfg.Dir, node)
	default:
		return fmt.Errorf("the folder %s belongs to node %q, and this node is %q: give it its own folder, or its name", g.cfg.Dir, node, g.cfg.NodeID)
	}
	incarnation, err := getString(g.cfg.Log, keyIncarnation)
	if err != nil {
		return err
	}
	if incarnation == "" {
		incarnation = randomID()
		if err := g.cfg.Log.Set(keyNode, []byte(g.cfg.NodeID)); err != nil {
			return fmt.Errorf("write the identity of the node: %w", err)
		}
		// Last, so that the start after a crash writes both again.
		if err := g.cfg.Log.Set(keyIncarnation, []byte(incarnation)); err != nil {
			return fmt.Errorf("write the identity of the node: %w", err)
		}
	}
	cluster, err := getString(g.cfg.Log, keyCluster)
	if err != nil {
		return err
	}
	g.clusterID.Store(&cluster)
	g.id = raft.ServerID(serverID(g.cfg.NodeID, incarnation))
	return nil
}

// setCluster records which cluster this node belongs to, before it takes part.
func (g *Group) setCluster(id string) error {
	if err := g.cfg.Log.Set(keyCluster, []byte(id)); err != nil {
		return fmt.Errorf("write the identity of the cluster: %w", err)
	}
	g.clusterID.Store(&id)
	return nil
}

// cluster is the id of the cluster this node belongs to, empty if none yet.
func (g *Group) cluster() string { return *g.clusterID.Load() }

func randomID() string {
	b := make([]byte, 8)
	_, _ = rand.Read(b) // it does not fail: see crypto/rand
	return hex.EncodeToString(b)
}

// getString reads a key of the stable store; "" if it is not there.
func getString(s raft.StableStore, key []byte) (string, error) {
	b, err := s.Get(key)
	if err != nil && err.Error() != "not found" { // as Raft itself tells it
		return "", fmt.Errorf("read the identity of the node: %w", err)
	}
	return string(b), nil
}

// markVersion is the first byte of a mark: a verdict of a node on itself, in the stable store. Its text follows. An empty
// value is no mark. Releases that do not know a mark's key ignore it, so it does not prevent a rollback.
const markVersion = 1

func mark(text string) []byte { return append([]byte{markVersion}, text...) }

// getMark returns the text of a mark; "" if there is none.
func getMark(s raft.StableStore, key []byte) (string, error) {
	value, err := getString(s, key)
	if value == "" {
		return "", err
	}
	if value[0] != markVersion {
		return "", fmt.Errorf("%s in the log of Raft has version %d, and this stint reads version %d: start the newer stint that wrote it", key, value[0], markVersion)
	}
	return value[1:], nil
}
