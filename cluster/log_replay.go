package cluster

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
)

// replayLog loads the newest snapshot and the entries after it that are certainly committed, before Raft starts. Raft
// keeps no commit index on disk and applies nothing until a leader tells it one. A node that restarts without a
// quorum would run its failure modes on the policies and overrides of its last snapshot, which may be months old.
func (g *Group) replayLog() error {
	from, err := loadSnapshot(g.state, g.cfg.Snapshots)
	if err != nil {
		return err
	}
	// The node may have crashed while it installed the snapshot.
	if err := discardReplacedEntries(g.cfg.Log, g.snapshot.newestMeta()); err != nil {
		return err
	}
	to, err := g.provenCommitIndex(from)
	for index := from + 1; index <= to && err == nil; index++ {
		var e raft.Log
		if err = g.cfg.Log.GetLog(index, &e); err == nil {
			g.state.ApplyAhead(&e)
		}
		if failure := g.failure(); failure != nil {
			return failure
		}
	}
	if err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	return nil
}

// loadSnapshot restores the snapshot that Raft starts from, and returns its index; 0: there is none.
func loadSnapshot(s *state.State, snapshots raft.SnapshotStore) (uint64, error) {
	list, err := snapshots.List()
	if err != nil || len(list) == 0 {
		return 0, err
	}
	_, r, err := snapshots.Open(list[0].ID)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	return list[0].Index, s.Restore(r)
}

// provenCommitIndex returns the index of the last proposal but one, if both come after the entry at index after.
func (g *Group) provenCommitIndex(after uint64) (uint64, error) {
	index, err := g.cfg.Log.LastIndex()
	for proposals := 0; index > after && err == nil; index-- {
		var e raft.Log
		if err = g.cfg.Log.GetLog(index, &e); err == nil && state.IsProposal(&e) {
			proposals++
			if proposals == 2 {
				return index, nil
			}
		}
	}
	return 0, err
}
