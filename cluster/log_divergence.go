package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
)

// Raft assumes that no node forgets what it has acknowledged. A node that is restored from an image of its disk does,
// and with a follower that lags it can form a quorum that writes other entries over committed ones. A node that has
// applied those keeps them, and Raft skips their replacements. So such a node fails.
//
// If only its memory is wrong, it lets Raft truncate the log first, and the next start rebuilds the state. If its disk
// is wrong, it refuses to start. It does not wipe itself: a majority may have diverged, and have the only good copy.

const (
	causeDiverged = "the cluster has other entries than those that this node has applied, as after a node's disk was restored from an older image"
	adviceRestart = "start it again, and it rebuilds its state from the leader's log"
	adviceWipe    = "move its data away and start it with an empty data directory, so that it copies the leader's state"
)

// divergenceGuard compares the leader's entries with those that this node holds for committed.
type divergenceGuard struct {
	disk      *watchedLog
	snapshots raft.SnapshotStore

	conflict    atomic.Uint64 // the index from which Raft is about to truncate committed entries; 0: none
	suspectTerm uint64        // the term of a leader whose entries contradict the snapshot; only inspect uses it
}

// detectConflicts is called by the inbox, before Raft gets the request. The node's commit index must have been read before its
// term: every leader of that term or a later one must have the committed entries.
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
		if own.Type != e.Type || !bytes.Equal(own.Data, e.Data) { // the restored node has won the same term twice
			f.failAsDiverged(e.Index)
			return
		}
	}
	// A leader that finds no common entry sends its snapshot, which cures or condemns this node. A leader that is back
	// at the first entry has no snapshot, and would try forever.
	if f.suspectTerm == req.Term && req.PrevLogEntry == 0 {
		f.failAsDiverged(snapshot.Index)
	}
}

// newestSnapshot describes the newest snapshot. It is zero without one.
func (f *divergenceGuard) newestSnapshot() raft.SnapshotMeta {
	if list, err := f.snapshots.List(); err == nil && len(list) > 0 {
		return *list[0]
	}
	return raft.SnapshotMeta{}
}

// deleteRange deletes entries from the log, and fails the node if those entries were committed.
func (f *divergenceGuard) deleteRange(from, to uint64) error {
	if from == 0 || from != f.conflict.Load() {
		return f.disk.DeleteRange(from, to)
	}
	if from <= f.newestSnapshot().Index {
		f.failAsDiverged(from)
	}
	err := f.disk.DeleteRange(from, to) // which a failed node refuses
	f.disk.fatal(fmt.Errorf("%s (entry %d): %s", causeDiverged, from, adviceRestart))
	return err
}

// failAsDiverged fails a node whose disk is wrong, and keeps it from starting with that disk.
func (f *divergenceGuard) failAsDiverged(index uint64) {
	reason := fmt.Sprintf("%s (entry %d): %s", causeDiverged, index, adviceWipe)
	_ = f.disk.Set(identity.KeyDiverged, identity.EncodeMark(reason)) // an error has failed the node
	f.disk.fatal(errors.New(reason))
}

// checkDivergedMarker returns an error if the node was condemned in an earlier run.
func (f *divergenceGuard) checkDivergedMarker() error {
	reason, err := identity.ReadMark(f.disk.LogStore, identity.KeyDiverged)
	if reason != "" {
		return fmt.Errorf("the state in %s cannot be used: %s", f.disk.dir, reason)
	}
	return err
}
