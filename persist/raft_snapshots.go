package persist

import (
	"io"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/snapshot"
)

// SnapshotDir, "snapshots", is the directory of snapshots in the directory of a cluster's node.
const SnapshotDir = datadir.SnapshotDir

// SnapshotOptions of Snapshots.
type SnapshotOptions struct {
	Retain int          // how many are kept; 0: 2
	Logger *slog.Logger // for snapshots that cannot be used; nil: none

	// Deprecated: It has no effect, because a snapshot makes no garbage.
	ForceGC bool

	_ [0]func() // not comparable, so that a field of any type can be added
}

// Snapshots is a raft.SnapshotStore: a folder with a file for each snapshot. Any goroutine may call its
// methods, even while snapshots are written and read. A snapshot that is removed while it is read can be read
// to its end.
type Snapshots struct{ store *snapshot.Store }

var _ raft.SnapshotStore = (*Snapshots)(nil)

// OpenSnapshots opens the folder of snapshots, creates it if it is missing, and removes what a crash has left
// unfinished. The caller has locked the folder of the node; see LockDir.
func OpenSnapshots(dir string, o SnapshotOptions) (*Snapshots, error) {
	store, err := snapshot.Open(dir, snapshot.Options{Retain: o.Retain, Logger: o.Logger})
	if err != nil {
		return nil, err
	}
	return &Snapshots{store: store}, nil
}

// Create begins a snapshot, which exists once its sink was closed without an error. The sink has an open file,
// so Close or Cancel must be called.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	return s.store.Create(version, index, term, configuration, configurationIndex, nil)
}

// List describes the newest snapshots that can be read, the newest first.
func (s *Snapshots) List() (list []*raft.SnapshotMeta, err error) { return s.store.List() }

// Open opens a snapshot for reading: exactly Size bytes, which are checked on the way. The error of a damaged
// snapshot wraps ErrDamaged and names the file.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	return s.store.Open(id)
}

// Check must be called before Raft starts with log. If a node loses its newest snapshot, it has forgotten
// entries that it acknowledged, and would vote as if it had never had them. So an older snapshot is listed
// only if the log has every entry since then. If there is nothing to start with, the error says what to do.
func (s *Snapshots) Check(log *Log) error { return s.store.Check(log.log) }
