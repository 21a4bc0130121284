package persist

import (
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/raftlog"
	"github.com/stint-dev/stint/persist/internal/snapshot"
)

// Names in the data directory of a cluster's node.
const (
	LogFileName = datadir.LogFile
	SnapshotDir = datadir.SnapshotDir
)

// Values of LogOptions.Store.
const (
	LogBolt = raftlog.Bolt
	LogWAL  = raftlog.WAL
)

// Raft's stores, and their options.
type (
	Log             = raftlog.Log
	LogOptions      = raftlog.Options
	Snapshots       = snapshot.Store
	SnapshotOptions = snapshot.Options
)

// OpenLog opens or creates the Raft log at path; see [raftlog.Open]. The caller must hold the lock of [LockDir].
func OpenLog(path string, o LogOptions) (*Log, error) { return raftlog.Open(path, o) }

// OpenSnapshots opens or creates the snapshot directory; see [snapshot.Open]. The caller must hold the lock of [LockDir].
func OpenSnapshots(dir string, o SnapshotOptions) (*Snapshots, error) { return snapshot.Open(dir, o) }
