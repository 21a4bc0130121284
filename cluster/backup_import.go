package cluster

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
)

// keyImport is "begun" in the stable store from the bootstrap until the state of ImportFile is applied.
var keyImport = []byte("stint/import")

// checkImportMark compares the ImportFile with the mark keyImport, which stands from a cluster's bootstrap to the end of
// its import. It returns an error if the start would replace the node's state, or begin without the imported one.
func checkImportMark(cfg *Config, member, hasFile bool) error {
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
