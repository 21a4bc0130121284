package raftlog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"log/slog"
	"os"
	"path/filepath"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	bolt "go.etcd.io/bbolt"

	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// File format versions, stored under logFormatKey. A release without WAL support rejects walFormat, instead of
// seeing an empty log.
const (
	boltFormat = 1
	walFormat  = 2
	logFormat  = walFormat // the newest that this program reads
)

var (
	logFormatKey  = []byte("stint/format")
	manifestKey   = []byte("stint/wal")
	convertingKey = []byte("stint/converting")
)

// The buckets that raft-boltdb makes.
const (
	EntryBucket  = "logs"
	StableBucket = "conf"
)

// logKind holds the text for error messages about raft.db and the WAL segments.
var logKind = fileerr.Kind{
	Name: "log", Expected: "a Raft log of stint",
	IfNewer:   "use the version of stint that wrote it",
	IfDamaged: fileerr.ReplaceNode,
}

// Open opens the Raft log at path, creating it if necessary. It reads and verifies all of an existing log, which
// holds the entries since the last snapshots. The caller must have locked the data directory. No log is created in
// a directory that has a state file.
//
// Errors wrap fileerr.ErrLocked, fileerr.ErrForeign, fileerr.ErrDamaged or fileerr.ErrFormat, or come from the
// system.
func Open(path string, o Options) (*Log, error) {
	if o.Store != "" && o.Store != Bolt && o.Store != WAL {
		return nil, fmt.Errorf("unknown log store %q: want %s or %s", o.Store, Bolt, WAL)
	}
	if o.commit == nil {
		o.commit = func(f func() error) error { return f() }
	}
	if err := os.Remove(path + datadir.TempSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove an incomplete log: %w", err)
	}
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		if err := datadir.RejectStateFile(filepath.Dir(path)); err != nil {
			return nil, err
		}
		if err := checkNoSegments(datadir.WALDir(path), "it is missing"); err != nil {
			return nil, logKind.Reject(path, err)
		}
		if err := createLog(path, o); err != nil {
			return nil, fmt.Errorf("create the log %s: %w", path, err)
		}
	} else if err != nil {
		return nil, fmt.Errorf("stat the log: %w", err)
	}
	l, err := openAndRecover(path, o)
	if err != nil || o.Store == "" || o.Store == l.Store() {
		return l, err
	}
	if err := l.convertStore(o); err != nil {
		if errors.Is(err, durable.ErrNameNotSynced) {
			return nil, fmt.Errorf("convert the log %s to %s: %w", path, o.Store, err)
		}
		return nil, fmt.Errorf("convert the log %s to %s; it stays on %s: %w", path, o.Store, l.Store(), err)
	}
	if o.Logger != nil {
		o.Logger.Info("the Raft log was converted", "from", l.Store(), "to", o.Store, "entries", len(l.entries))
	}
	return openAndRecover(path, o)
}

// checkNoSegments returns an error if dir holds WAL segments, whose entries would otherwise be silently ignored.
func checkNoSegments(dir, reason string) error {
	names, err := datadir.ListSegments(dir)
	if len(names) > 0 {
		return fileerr.Damaged("%s, although %s holds entries", reason, dir)
	}
	return err
}

// openAndRecover opens an existing log and cleans up after a crash.
func openAndRecover(path string, o Options) (*Log, error) {
	l, err := loadLog(path, datadir.WALDir(path), o)
	if err != nil {
		return nil, err
	}
	// A process may have been killed between a rename and the directory fsync. That rename must be durable before
	// the log changes.
	if err = durable.Default.SyncDir(filepath.Dir(path)); err == nil {
		if l.wal != nil {
			err = l.runWrite(l.wal.finishRecovery)
		} else {
			err = l.dropSegments(o)
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the log %s: %w", path, err), l.Close())
	}
	return l, nil
}

// loadLog checks an existing log and opens it.
func loadLog(path, walDir string, o Options) (_ *Log, err error) {
	l := &Log{path: path, walDir: walDir, commit: o.commit}
	l.keys, err = l.scanFile()
	if err == nil {
		err = l.open(true, 0, o)
	}
	if err == nil {
		err = cmp.Or(l.verify(o), l.closeStore())
	}
	if err == nil { // opening for writing modifies the file, so it comes after verification
		err = l.open(false, 0, o)
	}
	if err != nil {
		if l.wal != nil {
			_ = l.wal.close(false)
		}
		return nil, logKind.Reject(path, err)
	}
	return l, nil
}

// createLog creates a log without entries, and renames it into place only after an fsync. A log file that is later
// empty or missing therefore means that data was lost, including the node's votes.
func createLog(path string, o Options) error {
	defer os.Remove(path + datadir.TempSuffix)
	n, err := newEmptyLog(path+datadir.TempSuffix, datadir.WALDir(path), o)
	if err != nil {
		return err
	}
	if err := n.Close(); err != nil {
		return err
	}
	return durable.Default.Publish(n.path, path)
}

// newEmptyLog creates a log of the kind o.Store at the temporary path. The file is complete only after Close.
func newEmptyLog(path, walDir string, o Options) (*Log, error) {
	l, format := &Log{path: path, walDir: walDir, commit: o.commit}, uint64(boltFormat)
	if o.Store == WAL {
		l.wal, format = newWAL(walDir, o, l.saveManifest), walFormat
	}
	if err := l.open(false, os.O_CREATE|os.O_EXCL, o); err != nil {
		return nil, err
	}
	if err := l.SetUint64(logFormatKey, format); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

func (l *Log) saveManifest(b []byte) error { return l.Set(manifestKey, b) }

func (l *Log) open(readOnly bool, flags int, o Options) error {
	lg := &boltLogger{Logger: &bolt.DefaultLogger{Logger: log.New(io.Discard, "", 0)}, log: o.Logger, path: l.path}
	if lg.log == nil {
		lg.log = slog.New(slog.DiscardHandler)
	}
	err := l.runRecoveringPanics(func() (err error) {
		l.store, err = raftboltdb.New(raftboltdb.Options{
			Path: l.path,
			BoltOptions: &bolt.Options{
				Timeout: boltdb.LockTimeout, PageSize: boltdb.PageSize, FreelistType: bolt.FreelistMapType, NoStatistics: true,
				// Do not write the freelist with each entry: after a snapshot most of the file is free, and the
				// freelist is larger than an entry. bbolt rebuilds it when it opens the file, and after a failed
				// write; see boltLogger. With a WAL, the freelist is tiny and is written.
				NoFreelistSync: l.wal == nil,
				NoGrowSync:     durable.Default.NoSync,
				ReadOnly:       readOnly,
				Logger:         lg,
				OpenFile: func(name string, flag int, perm os.FileMode) (*os.File, error) {
					// Clear O_CREATE, or bbolt would recreate a file that has disappeared.
					f, err := os.OpenFile(name, flag&^os.O_CREATE|flags, perm)
					l.file = f
					return f, err
				},
			},
			NoSync:                  o.NoSync || durable.Default.NoSync,
			MsgpackUseNewTimeFormat: true,
		})
		return err
	})
	if err != nil && l.file != nil {
		boltdb.UnlockAndClose(l.file) // already closed, unless bbolt panicked
	}
	return err
}
