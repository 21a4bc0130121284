package cluster

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
)

// recoverFile is the name of the peers file. If a majority is lost for good, an operator puts it into the
// folder of each remaining node: a JSON list of {"id": …, "address": …} with the nodes that are the cluster
// from now on. The name is a warning: what only the lost nodes had is gone, and they must never come back
// with their folders.
const recoverFile = "RECOVER-LOST-QUORUM.json"

var errPeers = errors.New("the peers file cannot be used")

// peer is one node of the peers file.
type peer struct {
	ID      string `json:"id"`      // of Raft: RAFT SERVER LIST and the log show it
	Address string `json:"address"` // of its Raft port
}

// recoverQuorum makes the nodes of the peers file the whole cluster, if there is such a file. The cluster
// gets a new id, so that lost nodes are refused if they come back. The id is a hash of the file, so it is the
// same on all nodes.
func (g *Group) recoverQuorum() error {
	path := filepath.Join(g.cfg.Dir, recoverFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the peers file: %w", err)
	}
	var peers []peer
	if err := json.Unmarshal(data, &peers); err != nil {
		return fmt.Errorf("%w: %s is not a JSON list of {\"id\": …, \"address\": …}: %w", errPeers, path, err)
	}
	var config raft.Configuration
	self := false
	for i, p := range peers {
		if p.ID == "" || p.Address == "" {
			return fmt.Errorf("%w: %s: entry %d lacks id or address", errPeers, path, i+1)
		}
		self = self || raft.ServerID(p.ID) == g.id
		config.Servers = append(config.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Address)})
	}
	if !self {
		return fmt.Errorf("%w: %s does not name this node, which is %s", errPeers, path, g.id)
	}
	scratch, err := engine.New(engine.Options{})
	if err != nil {
		return err
	}
	// Raft replays the log into a separate state and writes a snapshot of it.
	var failed error
	sum := sha256.Sum256(append([]byte(g.cluster()+"\n"), data...))
	o := g.stateOptions()
	o.Keyspace, o.Rename, o.Changed = scratch, hex.EncodeToString(sum[:8]), func() {}
	o.Fatal = func(err error) { failed = errors.Join(failed, err) }
	o.Diverged = nil // the operator has declared this node's state the cluster's
	if err := raft.RecoverCluster(g.raftConfig(nil), state.New(o), g.cfg.Log, g.cfg.Log, g.cfg.Snapshots, g.cfg.transport, config); err != nil {
		return fmt.Errorf("recover the cluster with %s: %w", path, err)
	}
	if failed != nil {
		return fmt.Errorf("recover the cluster with %s: %w", path, failed)
	}
	if err := g.setCluster(o.Rename); err != nil {
		return err
	}
	if err := errors.Join(g.cfg.Log.Set(keyDiverged, nil), g.cfg.Log.Set(keyRemoved, nil)); err != nil {
		return fmt.Errorf("recover the cluster with %s: %w", path, err)
	}
	used := fmt.Sprintf("%s.used-%s", path, time.Now().UTC().Format("20060102T150405Z"))
	if err := os.Rename(path, used); err != nil {
		return fmt.Errorf("put the peers file aside: %w", err)
	}
	g.log.Warn("the cluster was cut down to the nodes of a peers file: what only the others had is lost, and they must not come back with their folders",
		"nodes", len(peers), "cluster", o.Rename, "file", used)
	return nil
}
