package persist

import (
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/raftlog"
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
