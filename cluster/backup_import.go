package cluster

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// ImportFile is the name of a state that a new cluster begins with. It is in the folder of the node that
// founds the cluster. It is a backup, or what WriteImport has made of the state of a single node.
const ImportFile = "import.stint"

// hasImport reports whether this node has a state for the new cluster.
func (g *Group) hasImport() bool {
	if g.cfg.Dir == "" {
		return false
	}
	_, err := os.Stat(filepath.Join(g.cfg.Dir, ImportFile))
	return err == nil
}

// checkShardImport refuses the state of shards that this node cannot begin with, before it writes its identity. Other
// faults are left to importState.
func (g *Group) checkShardImport() error {
	if !g.hasImport() {
		return nil
	}
	path := filepath.Join(g.cfg.Dir, ImportFile)
	in, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer in.Close()
	switch shard, err := state.ImportedShard(in); {
	case errors.Is(err, state.ErrUnrestored):
		return fmt.Errorf("%s: %w", path, err)
	case shard != 0 && g.cfg.Port == nil:
		return fmt.Errorf("%s is shard %d, and shards reach each other through their Raft ports: start this node with --raft-addr, or restore without --shard", path, shard)
	}
	return nil
}

// importState makes the cluster begin with the state of the import file, if there is one: Raft replaces the
// state of all nodes. The file is renamed when that is done.
func (g *Group) importState(p *proposer) error {
	if !g.hasImport() {
		return nil
	}
	path := filepath.Join(g.cfg.Dir, ImportFile)
	begun := time.Now()
	in, err := os.Open(path)
	if err != nil {
		return g.failImport(path, err)
	}
	defer in.Close()
	snapshot, size, err := g.state.Adopt(in)
	if err != nil {
		return g.failImport(path, err)
	}
	err = g.restoreSnapshot(snapshot, size)
	if isSnapshotFailure(err) {
		return g.failImport(path, err)
	}
	if err != nil {
		return fmt.Errorf("begin with the state of %s: %w", path, err)
	}
	p.loggedTime = g.cfg.Keyspace.Latest()
	g.clock.advanceLeaderClock(p.clock, p.loggedTime)
	if err := renameFile(g.cfg.Log, path, path+".done"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return g.failImport(path, err)
	}
	if err := g.cfg.Log.Set(keyImport, nil); err != nil {
		return g.failImport(path, err)
	}
	g.log.Info("the cluster begins with the state of a file", "file", path, "bytes", size, "took", time.Since(begun).Round(time.Millisecond))
	return nil
}

// failImport ends the node, because the cluster must not begin without the state that it was meant to have.
func (g *Group) failImport(path string, err error) error {
	err = fmt.Errorf("the state %s cannot be used: %w", path, err)
	g.fatal(err)
	return err
}

// restoreSnapshot replaces the state of the cluster. Raft panics if it is shut down meanwhile.
func (g *Group) restoreSnapshot(snapshot io.Reader, size int64) error {
	g.restoring <- struct{}{}
	defer func() { <-g.restoring }()
	if err := g.ctx.Err(); err != nil {
		return err
	}
	g.importing.Store(true)
	defer g.importing.Store(false)
	err := g.raft.Restore(&raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Size: size}, snapshot, time.Minute)
	return errors.Join(err, g.failure())
}

// isSnapshotFailure reports whether restore could not create, write or close its snapshot, as on a full disk.
// Raft does not wrap these errors. Its others pass with time, or with the leadership.
func isSnapshotFailure(err error) bool {
	return err != nil && strings.HasPrefix(err.Error(), "failed to ")
}

// keyImport is "begun" in the stable store from the bootstrap until the state of ImportFile is applied.
var keyImport = []byte("stint/import")

// checkImportMarker compares the ImportFile with the mark keyImport, which stands from a cluster's bootstrap to the end of
// its import. It returns an error if the start would replace the node's state, or begin without the imported one.
func checkImportMarker(cfg *Config, member, hasFile bool) error {
	mark, err := identity.ReadString(cfg.Log, keyImport)
	if err != nil {
		return err
	}
	if hasFile && member && mark == "" {
		return fmt.Errorf("the folder %s holds two states, a node's own and %s, which only a new cluster can begin with: move %[2]s away to keep the node's own, or restore into another directory", cfg.Dir, ImportFile)
	}
	if hasFile || mark == "" {
		return nil
	}
	stored, err := hasStoredState(cfg.Log, cfg.Snapshots)
	if err != nil {
		return fmt.Errorf("look for the imported state: %w", err)
	}
	if !stored {
		return fmt.Errorf("the directory %s lacks %s, whose import has not finished: put the file back, or start in another directory. To begin there with a backup, or with the state.db.imported of a conversion, use stint restore", cfg.Dir, ImportFile)
	}
	// A crash came after the file was put aside. With the mark left, a later file would replace the node's state.
	if err := cfg.Log.Set(keyImport, nil); err != nil {
		return fmt.Errorf("finish the import of a state: %w", err)
	}
	return nil
}

// hasStoredState reports whether there is a snapshot, or a command besides the cluster's settings, which precede an import.
func hasStoredState(log raft.LogStore, snapshots raft.SnapshotStore) (bool, error) {
	listed, err := snapshots.List()
	if err != nil || len(listed) > 0 {
		return len(listed) > 0, err
	}
	last, err := log.LastIndex()
	if err != nil {
		return false, err
	}
	commands := 0
	for index := last; index > 0 && commands <= 1; index-- {
		var entry raft.Log
		if err := log.GetLog(index, &entry); err != nil {
			return false, err
		}
		if entry.Type == raft.LogCommand {
			commands++
		}
	}
	return commands > 1, nil
}
