package cluster

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
)

// replayLog loads the newest snapshot and applies the later entries that are known to be committed, before Raft
// starts. Raft does not persist the commit index, and applies nothing until it hears from a leader. Without this
// replay, a node that restarts without a quorum would base its failure modes on the policies and overrides of its
// last snapshot, which may be months old.
func (g *Group) replayLog() error {
	from, err := loadSnapshot(g.state, g.cfg.Snapshots)
	if err != nil {
		return err
	}
	// Discard any entries that the snapshot has replaced. A crash while installing the snapshot can leave them
	// behind.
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

// loadSnapshot restores the newest snapshot into s and returns its index, or 0 if there is no snapshot.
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

// provenCommitIndex returns the index of the second-to-last proposal in the log. A leader has only one proposal in
// flight, so the last proposal proves that the previous one was committed. Only entries with index > after are
// searched. The result is 0 if they hold fewer than two proposals.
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
