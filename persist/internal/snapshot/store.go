package snapshot

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// Options of a Store.
type Options struct {
	Retain int          // number of snapshots to keep; 0 means 2
	Logger *slog.Logger // logs unusable snapshots; may be nil

	// For tests.
	write    func(func() error) error    // wraps the write of each chunk and of the header
	truncate func(*os.File, int64) error // overrides os.File.Truncate
	disk     *durable.Disk               // overrides durable.Default
}

// Store is a raft.SnapshotStore: a directory with a file for each snapshot. Any goroutine may call its methods,
// even while snapshots are written and read. A snapshot that is removed while it is read can be read to its end.
type Store struct {
	dir string
	o   Options

	logged   sync.Map      // names of unreadable snapshots that were already logged
	minIndex atomic.Uint64 // List omits snapshots below this index; set by Check
	cleanups atomic.Uint64 // incremented before old snapshots are removed

	readers readerCounts
}

var _ raft.SnapshotStore = (*Store)(nil)

// Open opens the snapshot directory, creating it if necessary, and deletes incomplete snapshots left by a crash.
// The caller must have locked the data directory; see persist.LockDir.
func Open(dir string, o Options) (*Store, error) {
	if o.Retain <= 0 {
		o.Retain = 2
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.write == nil {
		o.write = func(f func() error) error { return f() }
	}
	if o.truncate == nil {
		o.truncate = (*os.File).Truncate
	}
	if o.disk == nil {
		d := durable.Default
		d.Place = durable.PlaceUnique
		o.disk = &d
	}
	if err := datadir.Create(dir, o.disk); err != nil {
		return nil, err
	}
	s := &Store{dir: dir, o: o}
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list the snapshots: %w", err)
	}
	for _, f := range files {
		if id, ok := strings.CutSuffix(f.Name(), fileSuffix+datadir.TempSuffix); !ok {
			continue
		} else if _, err := parseName(id); err != nil {
			continue // not a snapshot file
		}
		if err := os.Remove(filepath.Join(dir, f.Name())); err != nil {
			return nil, fmt.Errorf("remove an unfinished snapshot: %w", err)
		}
	}
	return s, nil
}

func (s *Store) path(n fileName) string {
	return filepath.Join(s.dir, n.String()+fileSuffix)
}

// Create begins a snapshot, which becomes visible once its sink is closed without an error. The sink holds an open
// file, so Close or Cancel must be called.
func (s *Store) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	k, err := newFileSink(s, fileHeader{
		name:    fileName{index: index, term: term, random: rand.Uint64()},
		version: uint32(version), conf: configuration.Clone(), confAt: configurationIndex,
	})
	if err != nil {
		return nil, fmt.Errorf("create a snapshot: %w", err)
	}
	return k, nil
}

// listNames lists the snapshots in the directory, newest first, including corrupt snapshots.
func (s *Store) listNames() ([]fileName, error) {
	files, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("list the snapshots: %w", err)
	}
	var list []fileName
	for _, f := range slices.Backward(files) { // ReadDir sorts by name, which is oldest first
		id, ok := strings.CutSuffix(f.Name(), fileSuffix)
		if n, err := parseName(id); ok && err == nil {
			list = append(list, n)
		}
	}
	return list, nil
}

// open opens a snapshot, and protects it from truncation until it is closed.
func (s *Store) open(n fileName) (*fileReader, error) {
	release := s.readers.add(s.path(n))
	r, err := openFile(s.path(n), n)
	if err != nil {
		release()
		return nil, err
	}
	r.release = release
	return r, nil
}

// readHeader returns a snapshot's header, or nil if the snapshot is unreadable. Each unreadable snapshot is logged
// once.
func (s *Store) readHeader(n fileName) *fileHeader {
	r, err := s.open(n)
	if err == nil {
		_ = r.Close() // read-only, so a close error loses nothing
		return r.header
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil // removed meanwhile
	}
	if _, logged := s.logged.LoadOrStore(n, true); !logged {
		s.o.Logger.Error("a snapshot cannot be used", "error", err)
	}
	return nil
}

// List describes the newest snapshots that can be read, the newest first.
func (s *Store) List() (list []*raft.SnapshotMeta, err error) {
	// Retry after a concurrent cleanup, which may have removed every listed snapshot before it was opened.
	for {
		cleanups := s.cleanups.Load()
		list, err = s.listUsable()
		if s.cleanups.Load() == cleanups {
			return list, err
		}
	}
}

func (s *Store) listUsable() (list []*raft.SnapshotMeta, err error) {
	names, err := s.listNames()
	for _, n := range names {
		if len(list) == s.o.Retain || n.index < s.minIndex.Load() {
			break
		}
		if h := s.readHeader(n); h != nil {
			list = append(list, h.meta())
		}
	}
	return list, err
}

// Open opens a snapshot for reading. The reader returns exactly Size bytes, and verifies them as it goes. The error
// for a corrupt snapshot wraps fileerr.ErrDamaged and names the file.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	n, err := parseName(id)
	if err != nil {
		return nil, nil, fmt.Errorf("open the snapshot %.80q: %w", id, err)
	}
	r, err := s.open(n)
	if err != nil {
		return nil, nil, err
	}
	return r.header.meta(), r, nil
}

// Log is the part of the Raft log that Check uses.
type Log interface {
	// Bounds returns the indexes of the first and last entry, or 0 and 0 if the log is empty.
	Bounds() (first, last uint64)
	// HasRange reports whether the log has all entries from one index to another, inclusive.
	HasRange(from, to uint64) bool
}

// Check verifies that the snapshots and log together have no gap, and must be called before Raft starts. A node
// that lost its newest snapshot could forget acknowledged entries, and vote as if it never had them. So List offers
// an older snapshot only if the log has every later entry. If there is no usable starting point, the error tells
// the operator what to do.
func (s *Store) Check(log Log) error {
	names, err := s.listNames()
	if err != nil {
		return err
	}
	first, last := log.Bounds()
	if len(names) == 0 {
		if !log.HasRange(1, last) {
			return fmt.Errorf("the directory %s holds no snapshot, and the log begins with entry %d or has a gap: %s", s.dir, first, fileerr.ReplaceNode)
		}
		return nil
	}
	found := false
	for _, n := range names {
		if s.readHeader(n) == nil {
			continue
		}
		if !log.HasRange(n.index+1, max(last, names[0].index)) {
			break // the log does not reach back to older snapshots either
		}
		found = true
		s.minIndex.Store(n.index)
	}
	if !found {
		return fmt.Errorf("the snapshot %s is unreadable or the Raft log (entries %d to %d) does not continue from it, and no older snapshot can be used instead: %s", s.path(names[0]), first, last, fileerr.ReplaceNode)
	}
	return nil
}
