package persist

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
)

// SnapshotDir is the folder of snapshots in the folder of a cluster's node.
const SnapshotDir = "snapshots"

// SnapshotOptions of Snapshots.
type SnapshotOptions struct {
	Retain int          // how many are kept; 0: 2
	Logger *slog.Logger // for snapshots that cannot be used; nil: none

	// Deprecated: It has no effect, because a snapshot makes no garbage.
	ForceGC bool

	// For tests.
	write    func(func() error) error    // around the write of every chunk, and of the head
	truncate func(*os.File, int64) error // instead of the system's
	disk     *durable                    // instead of the system's
}

// Snapshots is a raft.SnapshotStore: a folder with a file for each snapshot. Any goroutine may call its
// methods, even while snapshots are written and read. A snapshot that is removed while it is read can be read
// to its end.
type Snapshots struct {
	dir string
	o   SnapshotOptions

	told  sync.Map      // names of damaged ones that were logged
	least atomic.Uint64 // index of the oldest one that may be used; see Check
	reaps atomic.Uint64 // rises before old ones are removed

	readers readerCounts
}

var _ raft.SnapshotStore = (*Snapshots)(nil)

// OpenSnapshots opens the folder of snapshots, creates it if it is missing, and removes what a crash has left
// unfinished. The caller has locked the folder of the node; see LockDir.
func OpenSnapshots(dir string, o SnapshotOptions) (*Snapshots, error) {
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
		d := onDisk
		d.place = placeUnique
		o.disk = &d
	}
	if err := makeFolder(dir, o.disk); err != nil {
		return nil, err
	}
	s := &Snapshots{dir: dir, o: o}
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list the snapshots: %w", err)
	}
	for _, f := range files {
		if id, ok := strings.CutSuffix(f.Name(), snapshotSuffix+newSuffix); !ok {
			continue
		} else if _, err := parseSnapshotName(id); err != nil {
			continue // it is not ours
		}
		if err := os.Remove(filepath.Join(dir, f.Name())); err != nil {
			return nil, fmt.Errorf("remove an unfinished snapshot: %w", err)
		}
	}
	return s, nil
}

func (s *Snapshots) path(n snapshotName) string {
	return filepath.Join(s.dir, n.String()+snapshotSuffix)
}

// Create begins a snapshot, which exists once its sink was closed without an error. The sink has an open file,
// so Close or Cancel must be called.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	k, err := newSnapshotSink(s, snapshotHead{
		name:    snapshotName{index: index, term: term, random: rand.Uint64()},
		version: uint32(version), conf: configuration.Clone(), confAt: configurationIndex,
	})
	if err != nil {
		return nil, fmt.Errorf("create a snapshot: %w", err)
	}
	return k, nil
}

// names lists the snapshots in the folder, newest first, damaged ones included.
func (s *Snapshots) names() ([]snapshotName, error) {
	files, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("list the snapshots: %w", err)
	}
	var list []snapshotName
	for _, f := range slices.Backward(files) { // ReadDir sorts
		id, ok := strings.CutSuffix(f.Name(), snapshotSuffix)
		if n, err := parseSnapshotName(id); ok && err == nil {
			list = append(list, n)
		}
	}
	return list, nil
}

// open opens a snapshot, which stays whole until it is closed.
func (s *Snapshots) open(n snapshotName) (*snapshotReader, error) {
	release := s.readers.add(s.path(n))
	r, err := openSnapshot(s.path(n), n)
	if err != nil {
		release()
		return nil, err
	}
	r.release = release
	return r, nil
}

// head is the head of a snapshot, or nil if it cannot be read. That is logged once.
func (s *Snapshots) head(n snapshotName) *snapshotHead {
	r, err := s.open(n)
	if err == nil {
		_ = r.Close() // it was only read, so nothing is lost
		return r.head
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil // removed meanwhile
	}
	if _, told := s.told.LoadOrStore(n, true); !told {
		s.o.Logger.Error("a snapshot cannot be used", "error", err)
	}
	return nil
}

// List describes the newest snapshots that can be read, the newest first.
func (s *Snapshots) List() (list []*raft.SnapshotMeta, err error) {
	// Newer snapshots may replace all that were in the directory before they are opened.
	for {
		reaps := s.reaps.Load()
		list, err = s.list()
		if s.reaps.Load() == reaps {
			return list, err
		}
	}
}

func (s *Snapshots) list() (list []*raft.SnapshotMeta, err error) {
	names, err := s.names()
	for _, n := range names {
		if len(list) == s.o.Retain || n.index < s.least.Load() {
			break
		}
		if h := s.head(n); h != nil {
			list = append(list, h.meta())
		}
	}
	return list, err
}

// Open opens a snapshot for reading: exactly Size bytes, which are checked on the way. The error of a damaged
// snapshot wraps ErrDamaged and names the file.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	n, err := parseSnapshotName(id)
	if err != nil {
		return nil, nil, fmt.Errorf("open the snapshot %.80q: %w", id, err)
	}
	r, err := s.open(n)
	if err != nil {
		return nil, nil, err
	}
	return r.head.meta(), r, nil
}

// Check must be called before Raft starts with log. If a node loses its newest snapshot, it has forgotten
// entries that it acknowledged, and would vote as if it had never had them. So an older snapshot is listed
// only if the log has every entry since then. If there is nothing to start with, the error says what to do.
func (s *Snapshots) Check(log *Log) error {
	names, err := s.names()
	if err != nil {
		return err
	}
	first, last := log.bounds()
	if len(names) == 0 {
		if !log.holds(1, last) {
			return fmt.Errorf("the folder %s holds no snapshot, and the log begins with entry %d or has a gap: %s", s.dir, first, replaceNode)
		}
		return nil
	}
	found := false
	for _, n := range names {
		if s.head(n) == nil {
			continue
		}
		if !log.holds(n.index+1, max(last, names[0].index)) {
			break // the log does not reach back to the older ones either
		}
		found = true
		s.least.Store(n.index)
	}
	if !found {
		return fmt.Errorf("the snapshot %s cannot be used, or the log does not go on from it (it has entries %d to %d), nor does it reach back to an older one: %s", s.path(names[0]), first, last, replaceNode)
	}
	return nil
}
