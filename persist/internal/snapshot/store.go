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
	Retain int          // how many are kept; 0: 2
	Logger *slog.Logger // for snapshots that cannot be used; nil: none

	// For tests.
	write    func(func() error) error    // around the write of every chunk, and of the head
	truncate func(*os.File, int64) error // instead of the system's
	disk     *durable.Disk               // instead of the system's
}

// Store is a raft.SnapshotStore: a folder with a file for each snapshot. Any goroutine may call its
// methods, even while snapshots are written and read. A snapshot that is removed while it is read can be read
// to its end.
type Store struct {
	dir string
	o   Options

	logged   sync.Map      // names of damaged ones that were logged
	minIndex atomic.Uint64 // index of the oldest one that may be used; see Check
	cleanups atomic.Uint64 // rises before old ones are removed

	readers readerCounts
}

var _ raft.SnapshotStore = (*Store)(nil)

// Open opens the folder of snapshots, creates it if it is missing, and removes what a crash has left
// unfinished. The caller has locked the folder of the node; see persist.LockDir.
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
			continue // it is not ours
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

// Create begins a snapshot, which exists once its sink was closed without an error. The sink has an open file,
// so Close or Cancel must be called.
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

// listNames lists the snapshots in the folder, newest first, damaged ones included.
func (s *Store) listNames() ([]fileName, error) {
	files, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("list the snapshots: %w", err)
	}
	var list []fileName
	for _, f := range slices.Backward(files) { // ReadDir sorts
		id, ok := strings.CutSuffix(f.Name(), fileSuffix)
		if n, err := parseName(id); ok && err == nil {
			list = append(list, n)
		}
	}
	return list, nil
}

// open opens a snapshot, which stays whole until it is closed.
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

// readHeader is the head of a snapshot, or nil if it cannot be read. That is logged once.
func (s *Store) readHeader(n fileName) *fileHeader {
	r, err := s.open(n)
	if err == nil {
		_ = r.Close() // it was only read, so nothing is lost
		return r.head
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
	// Newer snapshots may replace all that were in the directory before they are opened.
	for {
		cleanups := s.cleanups.Load()
		list, err = s.list()
		if s.cleanups.Load() == cleanups {
			return list, err
		}
	}
}

func (s *Store) list() (list []*raft.SnapshotMeta, err error) {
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

// Open opens a snapshot for reading: exactly Size bytes, which are checked on the way. The error of a damaged
// snapshot wraps fileerr.ErrDamaged and names the file.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	n, err := parseName(id)
	if err != nil {
		return nil, nil, fmt.Errorf("open the snapshot %.80q: %w", id, err)
	}
	r, err := s.open(n)
	if err != nil {
		return nil, nil, err
	}
	return r.head.meta(), r, nil
}

// Log is what Check needs to know of the Raft log.
type Log interface {
	// Bounds returns the indexes of the first and last entry, or 0 and 0 if the log is empty.
	Bounds() (first, last uint64)
	// HasRange reports whether the log has all entries from one index to another, inclusive.
	HasRange(from, to uint64) bool
}

// Check must be called before Raft starts with log. If a node loses its newest snapshot, it has forgotten
// entries that it acknowledged, and would vote as if it had never had them. So an older snapshot is listed
// only if the log has every entry since then. If there is nothing to start with, the error says what to do.
func (s *Store) Check(log Log) error {
	names, err := s.listNames()
	if err != nil {
		return err
	}
	first, last := log.Bounds()
	if len(names) == 0 {
		if !log.HasRange(1, last) {
			return fmt.Errorf("the folder %s holds no snapshot, and the log begins with entry %d or has a gap: %s", s.dir, first, fileerr.ReplaceNode)
		}
		return nil
	}
	found := false
	for _, n := range names {
		if s.readHeader(n) == nil {
			continue
		}
		if !log.HasRange(n.index+1, max(last, names[0].index)) {
			break // the log does not reach back to the older ones either
		}
		found = true
		s.minIndex.Store(n.index)
	}
	if !found {
		return fmt.Errorf("the snapshot %s cannot be used, or the log does not go on from it (it has entries %d to %d), nor does it reach back to an older one: %s", s.path(names[0]), first, last, fileerr.ReplaceNode)
	}
	return nil
}
