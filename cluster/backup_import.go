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

// ImportFile is the name of the file that holds a new cluster's initial state, in the data directory of the node
// that bootstraps the cluster. The file is either a backup, or a single node's state converted by WriteConverted.
const ImportFile = "import.stint"

// hasImport reports whether this node's data directory contains an ImportFile.
func (g *Group) hasImport() bool {
	if g.cfg.Dir == "" {
		return false
	}
	_, err := os.Stat(filepath.Join(g.cfg.Dir, ImportFile))
	return err == nil
}

// checkShardImport rejects a sharded ImportFile that this node cannot use. It runs before the node stores its
// identity. importState reports all other problems with the file.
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

// importState loads the ImportFile, if there is one, by having Raft replace the state on all nodes. It then renames
// the file.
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
		return fmt.Errorf("import %s: %w", path, err)
	}
	p.loggedTime = g.cfg.Keyspace.Latest()
	g.clock.advanceLeaderClock(p.clock, p.loggedTime)
	if err := renameFile(g.cfg.Log, path, path+".done"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return g.failImport(path, err)
	}
	if err := g.cfg.Log.Set(keyImport, nil); err != nil {
		return g.failImport(path, err)
	}
	g.log.Info("imported the cluster's initial state from a file", "file", path, "bytes", size, "took", time.Since(begun).Round(time.Millisecond))
	return nil
}

// failImport fail-stops the node, because the cluster must not start serving without its imported state.
func (g *Group) failImport(path string, err error) error {
	err = fmt.Errorf("the import file %s cannot be used: %w", path, err)
	g.fatal(err)
	return err
}

// restoreSnapshot replaces the cluster's state. It holds g.restoring, because Raft panics if it is shut down during
// a restore.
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

// isSnapshotFailure reports whether restoreSnapshot failed to create, write or close its snapshot, for example on a
// full disk. It matches the text, because Raft does not wrap these errors. Raft's other errors are transient, or
// mean that leadership was lost.
func isSnapshotFailure(err error) bool {
	return err != nil && strings.HasPrefix(err.Error(), "failed to ")
}

// keyImport is the stable store key of the import marker. Its value is "begun" from the bootstrap until the
// ImportFile has been applied.
var keyImport = []byte("stint/import")

// checkImportMarker checks at startup that the presence of an ImportFile agrees with the keyImport marker. It
// returns an error if starting would overwrite the node's existing state, or would skip an unfinished import.
func checkImportMarker(cfg *Config, member, hasFile bool) error {
	mark, err := identity.ReadString(cfg.Log, keyImport)
	if err != nil {
		return err
	}
	if hasFile && member && mark == "" {
		return fmt.Errorf("the directory %s holds two states: existing node data, and %s, which only a new cluster can import. Move %[2]s away to keep the existing data, or restore into another directory", cfg.Dir, ImportFile)
	}
	if hasFile || mark == "" {
		return nil
	}
	stored, err := hasStoredState(cfg.Log, cfg.Snapshots)
	if err != nil {
		return fmt.Errorf("look for the imported state: %w", err)
	}
	if !stored {
		return fmt.Errorf("the directory %s lacks %s, whose import has not finished: put the file back, or start in another directory. Use stint restore to fill that directory from a backup, or from the state.db.imported left by a conversion", cfg.Dir, ImportFile)
	}
	// The node crashed after renaming the imported file. Clear the marker, or a later ImportFile would overwrite
	// the node's state.
	if err := cfg.Log.Set(keyImport, nil); err != nil {
		return fmt.Errorf("clear the import marker: %w", err)
	}
	return nil
}

// hasStoredState reports whether there is a snapshot, or more than one command in the log. The first command holds
// the cluster's settings, and is written before an import.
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
