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

// recoverFile is the name of the peers file, which forces a quorum recovery without the safety checks of stint
// recover. An operator puts it into the data directory of each surviving node. It is a JSON list of {"id": …,
// "address": …} objects that defines the new membership. The name is meant as a warning: writes that only the
// lost nodes had are gone.
const recoverFile = "RECOVER-LOST-QUORUM.json"

// recoverQuorum runs before Raft starts. It carries out a recovery, if a request or a peers file asks for one.
func (g *Group) recoverQuorum() error {
	if err := g.requestRecoveryByFile(); err != nil {
		return err
	}
	return g.runRequestedRecovery()
}

// requestRecoveryByFile converts a peers file into a stored recovery request that skips the safety checks. The file
// is renamed before the cluster ID changes. Otherwise a restart after a crash would derive yet another ID, which
// the other survivors would not share.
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
		return fmt.Errorf("rename the used peers file: %w", err)
	}
	g.log.Warn("shrinking the cluster to the nodes in the peers file: writes that only the dropped nodes had are lost, and those nodes must not restart with their old data",
		"nodes", len(request.Keep), "cluster", request.Cluster, "file", used)
	return nil
}

// runRequestedRecovery carries out the stored recovery request, if any. Unless the recovery has already begun, it
// discards a request that has expired or no longer passes the safety checks.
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
		return fmt.Errorf("the quorum recovery failed partway, and will resume at the next start: %w", err)
	}
	g.log.Warn("the cluster is recovered from the loss of its quorum: writes that only the dropped nodes had are missing. If a dropped node returns, run stint status on it for backup and rejoin instructions",
		"nodes", len(request.Keep), "cluster", request.Cluster)
	return recovery.DeleteRequest(g.cfg.Log)
}

// shrinkToSurvivors replaces the Raft configuration with the given peers. It also changes the cluster ID to id, so
// that dropped nodes are rejected if they return.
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
	o.Diverged = nil // skip the divergence check: the operator has declared this node's state authoritative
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
