package persist

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// FileName, "state.db", is the name of the state file within its directory.
const FileName = datadir.StateFile

// Options of a State.
type Options struct {
	Interval time.Duration // between two flushes; 0: a second
	Logger   *slog.Logger  // for failures, recoveries and compactions; nil: none
	Version  string        // of the program, stored in the file; up to 255 bytes

	// ForceGC runs the garbage collector during large writes and returns memory to the system after them, which
	// keeps the heap from doubling. It affects the whole process, so it suits a program that runs nothing else.
	ForceGC bool

	// Journal appends each change to a second file, without fsync, so that a crash of the process loses nothing. Load
	// replays the journal of a crash in any case.
	Journal bool

	// BackupClock dates the backup of a running server, where the gap of its restore begins; nil: time.Now.
	BackupClock func() time.Time

	created int64 // of the file that a backup copies, unix ns; 0: now

	// For tests.
	now     func() time.Time         // wall clock
	tick    <-chan time.Time         // instead of a ticker
	compact uint64                   // instead of compactFrom, bytes
	batch   int                      // instead of batchBytes
	chunk   int                      // instead of chunkBytes
	commit  func(func() error) error // around every transaction
	disk    *durable.Disk            // instead of durable.Default
	during  func()                   // within every transaction, before it does anything

	check      <-chan time.Time // instead of a ticker of journalCheck
	journalDue uint64           // instead of the constant
	journalMax int64            // likewise
}

func (o Options) defaults() Options {
	if o.Interval <= 0 {
		o.Interval = time.Second
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.now == nil {
		o.now = time.Now
	}
	if o.compact == 0 {
		o.compact = compactFrom
	}
	if o.batch == 0 {
		o.batch = batchBytes
	}
	if o.chunk == 0 {
		o.chunk = chunkBytes
	}
	o.journalDue, o.journalMax = cmp.Or(o.journalDue, journalDue), cmp.Or(o.journalMax, journalMax)
	if o.disk == nil {
		o.disk = &durable.Default
	}
	if o.commit == nil {
		o.commit = func(f func() error) error { return f() }
	}
	return o
}

// State is a state folder that this process uses.
type State struct {
	dir  string
	path string
	o    Options
	lock *DirLock

	hdr     *header // as the next transaction will write it
	created bool
	ks      keyspace // that was loaded; nil before
	loss    gap.Loss // that Load has found
	marker  runMarker

	db boltdb.DB // opened by the first write

	// The file at the path must still be the one that was opened or created, with the last transaction in it.
	// See check.
	pin   *os.File // the file, open for reading; nil while it is being created
	known []byte   // its header
	tried []byte   // the header of a failed write, which may be in the file nevertheless
	tx    uint64   // number of its last transaction
}

// Open locks the folder, creates it and its state file if they are missing, and checks the structure of the
// file. Load checks the content. Until Start, an existing file is only read. The directory of a Raft node
// is refused, and so is a journal without its state file.
//
// Errors wrap ErrLocked, ErrForeign, ErrDamaged or ErrFormat, or come from the system.
func Open(dir string, o Options) (_ *State, err error) {
	st := &State{dir: dir, path: filepath.Join(dir, FileName), o: o.defaults()}
	if err := datadir.RejectRaftState(dir); err != nil {
		return nil, err
	}
	if err := datadir.Create(dir, st.o.disk); err != nil {
		return nil, err
	}
	st.lock, err = lockFolder(dir, true)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = st.Close()
		}
	}()
	if _, err := os.Lstat(st.path); errors.Is(err, fs.ErrNotExist) {
		if err := datadir.RejectOrphanJournal(st.path); err != nil {
			return nil, err
		}
		if err := st.create(nil, 0); err != nil {
			return nil, fmt.Errorf("create the state file: %w", err)
		}
	} else if err != nil {
		return nil, fmt.Errorf("look at the state file: %w", err)
	}
	r, err := openReader(st.path, true)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if st.pin == nil {
		st.pin, err = fileerr.OpenRegular(st.path)
		if err != nil {
			return nil, rejectState(st.path, err)
		}
		st.known = r.hdr.append(nil)
	}
	if err := st.recognize(r); err != nil {
		return nil, err
	}
	st.hdr = r.hdr
	st.hdr.writtenBy = st.o.Version
	return st, nil
}

// Close unlocks the folder and writes nothing. It is for a State that was not started; after Start, close the
// Flusher.
func (st *State) Close() error {
	err := st.db.Close()
	if st.pin != nil {
		st.pin.Close()
		st.pin = nil
	}
	return errors.Join(err, st.lock.Release())
}
