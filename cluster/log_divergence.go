package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
)

// Raft assumes that a node never loses entries that it has acknowledged. A node restored from an old disk image
// breaks that assumption: together with a lagging follower, it can form a quorum that overwrites committed entries.
// A node that has already applied the original entries would never apply their replacements. Its state has
// diverged, so it fail-stops.
//
// If only the in-memory state has diverged, the node lets Raft truncate the log first, and a restart rebuilds the
// state. If the data on disk has diverged, the node refuses to start. It does not wipe itself, because the diverged
// nodes may be a majority and hold the only good copy.

const (
	causeDiverged = "this node has applied entries that conflict with the cluster's log, which can happen after a node's disk was restored from an older image"
	adviceRestart = "restart this node, so that it rebuilds its state from the leader's log"
	adviceWipe    = "move this node's data away and start it with an empty data directory, so that it copies the leader's state"
)

// divergenceGuard detects entries from the leader that conflict with entries this node considers committed.
type divergenceGuard struct {
	disk      *watchedLog
	snapshots raft.SnapshotStore

	conflict    atomic.Uint64 // the index from which Raft is about to truncate committed entries; 0: none
	suspectTerm uint64        // the term of a leader whose entries contradict the local snapshot; used only by detectConflicts
}

// detectConflicts compares an incoming request with the committed part of the local log, before Raft sees the
// request. committed is this node's commit index, and term is its current term. The caller must read them in that
// order, which guarantees that every leader of that term or later has the committed entries.
func (f *divergenceGuard) detectConflicts(req *raft.AppendEntriesRequest, committed, term uint64) {
	if len(req.Entries) == 0 || req.Entries[0].Index > committed || req.Term < term || f.disk.failure() != nil {
		return
	}
	snapshot := f.newestSnapshot()
	var own raft.Log
	for _, e := range req.Entries {
		if e.Index > committed {
			break
		}
		if e.Index <= snapshot.Index && e.Term > snapshot.Term {
			f.suspectTerm = req.Term
		}
		if f.disk.LogStore.GetLog(e.Index, &own) != nil {
			continue
		}
		if own.Term != e.Term {
			f.conflict.Store(e.Index)
			break
		}
		if own.Type != e.Type || !bytes.Equal(own.Data, e.Data) { // same index and term but different contents: a restored node has won the same term twice
			f.failAsDiverged(e.Index)
			return
		}
	}
	// Fail-stop if the leader's entries contradict the local snapshot, and the leader has backtracked to its first
	// entry. Normally a leader that finds no common entry sends its snapshot, which either repairs this node or
	// proves that it has diverged. This leader has no snapshot, and would retry forever.
	if f.suspectTerm == req.Term && req.PrevLogEntry == 0 {
		f.failAsDiverged(snapshot.Index)
	}
}

// newestSnapshot returns the metadata of the newest snapshot, or the zero value if there is none.
func (f *divergenceGuard) newestSnapshot() raft.SnapshotMeta {
	if list, err := f.snapshots.List(); err == nil && len(list) > 0 {
		return *list[0]
	}
	return raft.SnapshotMeta{}
}

// deleteRange deletes entries from the log. It fail-stops the node if the range starts at a committed entry that
// detectConflicts has found to conflict with the leader's log.
func (f *divergenceGuard) deleteRange(from, to uint64) error {
	if from == 0 || from != f.conflict.Load() {
		return f.disk.DeleteRange(from, to)
	}
	if from <= f.newestSnapshot().Index {
		f.failAsDiverged(from)
	}
	err := f.disk.DeleteRange(from, to) // deletes nothing if the node has already failed
	f.disk.fatal(fmt.Errorf("%s (entry %d): %s", causeDiverged, from, adviceRestart))
	return err
}

// failAsDiverged fail-stops a node whose data on disk has diverged, and stores a marker that prevents a restart
// with that data.
func (f *divergenceGuard) failAsDiverged(index uint64) {
	reason := fmt.Sprintf("%s (entry %d): %s", causeDiverged, index, adviceWipe)
	_ = f.disk.Set(identity.KeyDiverged, identity.EncodeMark(reason)) // on an error, Set has already fail-stopped the node
	f.disk.fatal(errors.New(reason))
}

// checkDivergedMarker returns an error if failAsDiverged has marked this data directory in an earlier run.
func (f *divergenceGuard) checkDivergedMarker() error {
	reason, err := identity.ReadMark(f.disk.LogStore, identity.KeyDiverged)
	if reason != "" {
		return fmt.Errorf("the state in %s cannot be used: %s", f.disk.dir, reason)
	}
	return err
}
