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

// The stores for a Log's entries.
const (
	LogBolt = raftlog.Bolt // "bolt", in the log's bbolt file: two syncs per append
	LogWAL  = raftlog.WAL  // "wal", in segment files beside it: one sync per append
)

// LogOptions of a Log.
type LogOptions struct {
	// Store is LogBolt or LogWAL; an existing log is converted to it. "": that of the existing log, else LogBolt.
	Store string
	// NoSync does not wait for the disk. It exists only to prove that tests notice it.
	NoSync bool
	// Logger logs failed writes; nil: none.
	Logger *slog.Logger

	_ [0]func() // not comparable, so that a field of any type can be added
}

// Log stores Raft's votes in a bbolt file, and its entries there or in a write-ahead log (WAL). A WAL does what
// Raft needs and no more: it appends consecutive entries after the last one, and deletes a prefix or a suffix.
//
// Log is a raft.LogStore and a raft.StableStore. When a
// method returns, what it has stored is on disk. After an error nobody knows what is on disk, so every later
// write fails with the same error, and the node must end. The error of a full disk wraps syscall.ENOSPC. Any
// goroutine may call the methods.
//
// bbolt does not check its data. So each entry has a checksum with its index, term and type, and so has each
// value of the StableStore. The error of a damaged one wraps ErrDamaged.
type Log struct{ log *raftlog.Log }

var (
	_ raft.LogStore    = (*Log)(nil)
	_ raft.StableStore = (*Log)(nil)
)

// OpenLog opens the log at path and creates it if it is missing. An existing log is read and checked
// completely, which is as much as was written since the last snapshots. The caller has locked the folder of
// the node. No log is created beside a state file.
//
// Errors are sentences that wrap ErrLocked, ErrForeign, ErrDamaged or ErrFormat, or come from the system.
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

// IsMonotonic is false, because a stored entry need not follow the last one, for example after a snapshot
// from another node. Raft empties a monotonic store when it installs a snapshot, even of acknowledged entries
// after that snapshot.
func (l *Log) IsMonotonic() bool { return l.log.IsMonotonic() }

// GetLog reads an entry into e, or returns raft.ErrLogNotFound.
func (l *Log) GetLog(index uint64, e *raft.Log) error { return l.log.GetLog(index, e) }

// StoreLog stores one entry.
func (l *Log) StoreLog(e *raft.Log) error { return l.log.StoreLog(e) }

// StoreLogs stores entries, all or none.
func (l *Log) StoreLogs(es []*raft.Log) error { return l.log.StoreLogs(es) }

// DeleteRange deletes the entries from lo to hi in small steps, so that new entries do not wait long. Raft
// deletes old entries from the low end, and entries that another leader has decided differently from the high
// end. We keep that order, so a crash leaves no gap. A WAL needs only one step.
func (l *Log) DeleteRange(lo, hi uint64) error { return l.log.DeleteRange(lo, hi) }

// Set stores a value under a key.
func (l *Log) Set(key, value []byte) error { return l.log.Set(key, value) }

// Get returns the value under a key. If there is none, the text of the error is "not found", which raft
// expects.
func (l *Log) Get(key []byte) ([]byte, error) { return l.log.Get(key) }

// SetUint64 stores a number under a key.
func (l *Log) SetUint64(key []byte, value uint64) error { return l.log.SetUint64(key, value) }

// GetUint64 returns the number under a key. Errors are those of Get.
func (l *Log) GetUint64(key []byte) (uint64, error) { return l.log.GetUint64(key) }

// Close closes the files. No method may be called after it.
func (l *Log) Close() (err error) { return l.log.Close() }

// RenameFile is [Rename] for package cluster, which reaches the disk only through its log.
func (*Log) RenameFile(source, dest string) error { return Rename(source, dest) }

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

// MakeDir is os.MkdirAll with mode 0700, and returns when the new directories survive a power loss.
func MakeDir(dir string) error { return durable.Default.MakeDir(dir) }

// Rename renames a file within its directory, and returns when that survives a power loss. It replaces dest. The caller
// has synced the content. After an error the file may have either name.
func Rename(source, dest string) error { return durable.Default.Rename(source, dest) }

// Publish is Rename for a backup. It fails with fs.ErrExist if dest exists, and accepts a directory that cannot be
// synced, as on some network file systems. The caller removes tmp, which may remain as a second link.
func Publish(tmp, dest string) error { return durable.Default.PublishBackup(tmp, dest) }

// NewSyncingWriter returns a writer of the empty file f that syncs it in small steps, so that a Raft log on the same
// disk never waits for much of it. The caller syncs the rest. After an error, f may have lost data.
func NewSyncingWriter(f *os.File) io.Writer {
	return io.NewOffsetWriter(durable.Default.NewSyncingWriter(f), 0)
}

// Contents says which states a data directory holds. A server can start with one of them.
type Contents struct {
	State     bool // state.db: of a server with durability interval
	RaftLog   bool // raft.db or segments in raft.wal: of a node with durability strict
	Snapshots bool // they belong to the log
	Import    bool // import.stint: the restored backup of a cluster, which no node has started with yet
}

// ScanDir looks into a data directory. One that does not exist holds nothing.
func ScanDir(dir string) (c Contents, err error) {
	found, err := datadir.Scan(dir)
	return Contents(found), err
}
