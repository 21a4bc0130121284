package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/recovery"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
)

// recoverFile is the name of the peers file, which forces a recovery without the checks of stint recover. An operator
// puts it into the folder of each remaining node: a JSON list of {"id": …, "address": …} with the nodes that are the
// cluster from now on. The name is a warning: what only the lost nodes had is gone.
const recoverFile = "RECOVER-LOST-QUORUM.json"

// recoverQuorum runs before Raft starts. It carries out a recovery, if a request or a peers file asks for one.
func (g *Group) recoverQuorum() error {
	if err := g.requestRecoveryByFile(); err != nil {
		return err
	}
	return g.runRequestedRecovery()
}

// requestRecoveryByFile turns a peers file into a request that is past its checks. The file is put aside before the
// cluster's id changes. Otherwise the start after a crash would derive a second id, which no other survivor has.
func (g *Group) requestRecoveryByFile() error {
	path := filepath.Join(g.cfg.Dir, recoverFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the peers file: %w", err)
	}
	request, err := recovery.ParsePeersFile(path, data, string(g.id), g.currentClusterID())
	if err != nil {
		return err
	}
	if err := request.Store(g.cfg.Log); err != nil {
		return err
	}
	used := fmt.Sprintf("%s.used-%s", path, time.Now().UTC().Format("20060102T150405Z"))
	if err := renameFile(g.cfg.Log, path, used); err != nil {
		return fmt.Errorf("put the peers file aside: %w", err)
	}
	g.log.Warn("the cluster is being cut down to the nodes of a peers file: what only the others had is lost, and they must not come back with their folders",
		"nodes", len(request.Keep), "cluster", request.Cluster, "file", used)
	return nil
}

// runRequestedRecovery carries out a request, or discards it.
func (g *Group) runRequestedRecovery() error {
	request, err := recovery.LoadRequest(g.cfg.Log)
	if request == nil {
		return err
	}
	if !request.Begun {
		if err := g.recoveryPlanner().Recheck(g.ctx, request); err != nil {
			g.log.Warn("a request for a quorum recovery is discarded: run stint recover again if it is still needed", "why", err)
			return recovery.DeleteRequest(g.cfg.Log)
		}
		request.Begun = true
		if err := request.Store(g.cfg.Log); err != nil {
			return err
		}
	}
	if err := g.shrinkToSurvivors(request.Keep, request.Cluster); err != nil {
		return fmt.Errorf("recover the cluster, which has begun and goes on at the next start: %w", err)
	}
	g.log.Warn("the cluster is recovered from the loss of its quorum: it lacks what only the dropped nodes had. If one returns, stint status on it says how to back it up and rejoin",
		"nodes", len(request.Keep), "cluster", request.Cluster)
	return recovery.DeleteRequest(g.cfg.Log)
}

// shrinkToSurvivors makes peers the whole cluster. It gets a new id, so that lost nodes are refused if they come back.
func (g *Group) shrinkToSurvivors(peers []recovery.Survivor, id string) error {
	var config raft.Configuration
	for _, p := range peers {
		config.Servers = append(config.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Address)})
	}
	scratch, err := engine.New(engine.Options{})
	if err != nil {
		return err
	}
	// Raft replays the log into a separate state and writes a snapshot of it.
	var failed error
	o := g.stateOptions()
	o.Keyspace, o.Rename, o.Survivors, o.Changed = scratch, id, state.Servers(config), func() {}
	o.Fatal = func(err error) { failed = errors.Join(failed, err) }
	o.Diverged = nil // the operator has declared this node's state the cluster's
	if err := raft.RecoverCluster(g.raftConfig(nil), state.New(o), g.cfg.Log, g.cfg.Log, g.cfg.Snapshots, g.cfg.transport, config); err != nil {
		return err
	}
	if failed != nil {
		return failed
	}
	if err := g.setClusterID(id); err != nil {
		return err
	}
	return errors.Join(g.cfg.Log.Set(identity.KeyDiverged, nil), g.cfg.Log.Set(identity.KeyRemoved, nil))
}
