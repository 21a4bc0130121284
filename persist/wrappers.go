package persist

import (
	"io"
	"log/slog"
	"os"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/raftlog"
	"github.com/stint-dev/stint/persist/internal/snapshot"
)

// LogFileName, "raft.db", is the name of Raft's log in the directory of a cluster's node.
const LogFileName = datadir.LogFile

// Values of LogOptions.Store, which selects how a Log stores its entries.
const (
	LogBolt = raftlog.Bolt // "bolt": entries are in the bbolt file; two fsyncs per append
	LogWAL  = raftlog.WAL  // "wal": entries are in segment files; one fsync per append
)

// LogOptions configures a Log.
type LogOptions struct {
	// Store is LogBolt or LogWAL. An existing log is converted if necessary. If Store is empty, an existing log
	// keeps its store and a new log uses LogBolt.
	Store string
	// NoSync skips fsync. It exists only to prove that tests detect a missing fsync.
	NoSync bool
	// Logger logs failed writes and conversions between stores. It may be nil.
	Logger *slog.Logger

	_ [0]func() // makes the struct non-comparable, so that adding a field of any type stays backward compatible
}

// Log stores Raft's votes in a bbolt file, and Raft's entries in the same file or in a write-ahead log (WAL). The
// WAL supports only the operations that Raft needs: appending consecutive entries, and deleting a prefix or a
// suffix.
//
// Log implements raft.LogStore and raft.StableStore, and is safe for concurrent use. Every write is fsynced before
// it returns. After a write error the state on disk is unknown, so every later write fails with the same error, and
// the node must stop. The error for a full disk wraps syscall.ENOSPC.
//
// bbolt has no data checksums, so Log adds a checksum to each StableStore value and to each entry, including the
// entry's index, term and type. The error for a corrupt entry or value wraps ErrDamaged.
type Log struct{ log *raftlog.Log }

var (
	_ raft.LogStore    = (*Log)(nil)
	_ raft.StableStore = (*Log)(nil)
)

// OpenLog opens the Raft log at path, creating it if necessary. It reads and verifies all of an existing log, which
// holds the entries since the last snapshots. The caller must have locked the data directory. No log is created in
// a directory that has a state file.
//
// Errors wrap ErrLocked, ErrForeign, ErrDamaged or ErrFormat, or come from the system.
func OpenLog(path string, o LogOptions) (*Log, error) {
	log, err := raftlog.Open(path, raftlog.Options{Store: o.Store, NoSync: o.NoSync, Logger: o.Logger})
	if err != nil {
		return nil, err
	}
	return &Log{log: log}, nil
}

// Store returns LogBolt or LogWAL.
func (l *Log) Store() string { return l.log.Store() }

// Bytes is the size of all entries, roughly.
func (l *Log) Bytes() int64 { return l.log.Bytes() }

// FirstIndex is the index of the first entry, or 0 if there is none.
func (l *Log) FirstIndex() (uint64, error) { return l.log.FirstIndex() }

// LastIndex is the index of the last entry, or 0 if there is none.
func (l *Log) LastIndex() (uint64, error) { return l.log.LastIndex() }

// IsMonotonic returns false, because the log may have gaps, for example after a snapshot from another node. If it
// returned true, Raft would empty the log when it installs a snapshot, and lose acknowledged entries after that
// snapshot.
func (l *Log) IsMonotonic() bool { return l.log.IsMonotonic() }

// GetLog reads an entry into e, or returns raft.ErrLogNotFound.
func (l *Log) GetLog(index uint64, e *raft.Log) error { return l.log.GetLog(index, e) }

// StoreLog stores one entry.
func (l *Log) StoreLog(e *raft.Log) error { return l.log.StoreLog(e) }

// StoreLogs stores entries atomically. The whole batch is written and fsynced together (group commit).
func (l *Log) StoreLogs(es []*raft.Log) error { return l.log.StoreLogs(es) }

// DeleteRange deletes the entries in [lo, hi]. With bbolt it deletes in small batches, so that appends do not wait
// long; a WAL needs only one step. Raft deletes either a prefix (old entries) or a suffix (entries that conflict
// with a new leader's). A prefix is deleted from the front and a suffix from the back, so a crash leaves no gap.
func (l *Log) DeleteRange(lo, hi uint64) error { return l.log.DeleteRange(lo, hi) }

// Set stores a value under a key.
func (l *Log) Set(key, value []byte) error { return l.log.Set(key, value) }

// Get returns the value under a key. If there is none, the text of the error is "not found", which raft
// expects.
func (l *Log) Get(key []byte) ([]byte, error) { return l.log.Get(key) }

// SetUint64 stores a number under a key.
func (l *Log) SetUint64(key []byte, value uint64) error { return l.log.SetUint64(key, value) }

// GetUint64 returns the number stored under key. It returns the same errors as Get.
func (l *Log) GetUint64(key []byte) (uint64, error) { return l.log.GetUint64(key) }

// Close closes the files. No method may be called after it.
func (l *Log) Close() (err error) { return l.log.Close() }

// RenameFile calls [Rename]. It lets package cluster rename files durably without importing this package.
func (*Log) RenameFile(source, dest string) error { return Rename(source, dest) }

// SnapshotDir, "snapshots", is the subdirectory of a node's data directory that holds its Raft snapshots.
const SnapshotDir = datadir.SnapshotDir

// SnapshotOptions configures a Snapshots store.
type SnapshotOptions struct {
	Retain int          // number of snapshots to keep; 0 means 2
	Logger *slog.Logger // logs unusable snapshots; may be nil

	_ [0]func() // makes the struct non-comparable, so that adding a field of any type stays backward compatible
}

// Snapshots is a raft.SnapshotStore: a directory with a file for each snapshot. Any goroutine may call its methods,
// even while snapshots are written and read. A snapshot that is removed while it is read can be read to its end.
type Snapshots struct{ store *snapshot.Store }

var _ raft.SnapshotStore = (*Snapshots)(nil)

// OpenSnapshots opens the snapshot directory, creating it if necessary, and deletes incomplete snapshots left by a
// crash. The caller must have locked the data directory; see LockDir.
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

// Open opens a snapshot for reading. The reader returns exactly Size bytes, and verifies them as it goes. The error
// for a corrupt snapshot wraps ErrDamaged and names the file.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	return s.store.Open(id)
}

// Check verifies that the snapshots and log together have no gap, and must be called before Raft starts. A node
// that lost its newest snapshot could forget acknowledged entries, and vote as if it never had them. So List offers
// an older snapshot only if the log has every later entry. If there is no usable starting point, the error tells
// the operator what to do.
func (s *Snapshots) Check(log *Log) error { return s.store.Check(log.log) }

// MakeDir is like os.MkdirAll with mode 0700, but also fsyncs the parent of each new directory.
func MakeDir(dir string) error { return durable.Default.MakeDir(dir) }

// Rename renames a file within its directory, replacing dest, and fsyncs the directory. The caller must have
// fsynced the file. After an error the file may have either name.
func Rename(source, dest string) error { return durable.Default.Rename(source, dest) }

// Publish moves a finished backup into place. Unlike Rename, it fails with fs.ErrExist if dest exists, and accepts
// a directory that cannot be synced, as on some network file systems. The caller removes tmp, which may remain as a
// second link.
func Publish(tmp, dest string) error { return durable.Default.PublishBackup(tmp, dest) }

// NewSyncingWriter returns a writer for f, which must be empty. The writer fsyncs in small steps, so that a Raft
// log on the same disk never waits behind much dirty data. The caller must fsync f at the end. After an error, f
// may have lost data.
func NewSyncingWriter(f *os.File) io.Writer {
	return io.NewOffsetWriter(durable.Default.NewSyncingWriter(f), 0)
}

// Contents lists the kinds of state in a data directory. A server cannot start from both a state file and Raft
// state.
type Contents struct {
	State     bool // state.db, written with --durability interval
	RaftLog   bool // raft.db or segments in raft.wal, written with --durability strict
	Snapshots bool // Raft snapshots, which go with the Raft log
	Import    bool // import.stint, a restored cluster backup that no node has imported yet
}

// ScanDir reports the contents of a data directory. A missing directory counts as empty.
func ScanDir(dir string) (c Contents, err error) {
	found, err := datadir.Scan(dir)
	return Contents(found), err
}
