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
	cureByRestart = "start it again, and it rebuilds its state from the leader's log"
	cureByWipe    = "move its data away and start it with an empty data directory, so that it copies the leader's state"
)

// forkGuard compares the leader's entries with those that this node holds for committed.
type forkGuard struct {
	disk      *watchedLog
	snapshots raft.SnapshotStore

	conflict atomic.Uint64 // the index from which Raft is about to truncate committed entries; 0: none
	suspect  uint64        // the term of a leader whose entries contradict the snapshot; only inspect uses it
}

// inspect is called by the inbox, before Raft gets the request. The node's commit index must have been read before its
// term: every leader of that term or a later one must have the committed entries.
func (f *forkGuard) inspect(req *raft.AppendEntriesRequest, committed, term uint64) {
	if len(req.Entries) == 0 || req.Entries[0].Index > committed || req.Term < term || f.disk.failure() != nil {
		return
	}
	snapshot := f.snapshot()
	var own raft.Log
	for _, e := range req.Entries {
		if e.Index > committed {
			break
		}
		if e.Index <= snapshot.Index && e.Term > snapshot.Term {
			f.suspect = req.Term
		}
		if f.disk.LogStore.GetLog(e.Index, &own) != nil {
			continue
		}
		if own.Term != e.Term {
			f.conflict.Store(e.Index)
			break
		}
		if own.Type != e.Type || !bytes.Equal(own.Data, e.Data) { // the restored node has won the same term twice
			f.condemn(e.Index)
			return
		}
	}
	// A leader that finds no common entry sends its snapshot, which cures or condemns this node. A leader that is back
	// at the first entry has no snapshot, and would try forever.
	if f.suspect == req.Term && req.PrevLogEntry == 0 {
		f.condemn(snapshot.Index)
	}
}

// snapshot describes the newest snapshot. It is zero without one.
func (f *forkGuard) snapshot() raft.SnapshotMeta {
	if list, err := f.snapshots.List(); err == nil && len(list) > 0 {
		return *list[0]
	}
	return raft.SnapshotMeta{}
}

// deleteRange deletes entries from the log, and fails the node if those entries were committed.
func (f *forkGuard) deleteRange(from, to uint64) error {
	if from == 0 || from != f.conflict.Load() {
		return f.disk.DeleteRange(from, to)
	}
	if from <= f.snapshot().Index {
		f.condemn(from)
	}
	err := f.disk.DeleteRange(from, to) // which a failed node refuses
	f.disk.fatal(fmt.Errorf("%s (entry %d): %s", causeDiverged, from, cureByRestart))
	return err
}

// condemn fails a node whose disk is wrong, and keeps it from starting with that disk.
func (f *forkGuard) condemn(index uint64) {
	why := fmt.Sprintf("%s (entry %d): %s", causeDiverged, index, cureByWipe)
	_ = f.disk.Set(identity.KeyDiverged, identity.EncodeMark(why)) // an error has failed the node
	f.disk.fatal(errors.New(why))
}

// check returns an error if the node was condemned in an earlier run.
func (f *forkGuard) check() error {
	why, err := identity.ReadMark(f.disk.LogStore, identity.KeyDiverged)
	if why != "" {
		return fmt.Errorf("the state in %s cannot be used: %s", f.disk.dir, why)
	}
	return err
}
