package persist

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/persist/internal/boltfile"
)

// FileName is the name of the state file within its folder.
const FileName = "state.db"

// newSuffix marks an incomplete file. Those found at the start were left by a crash and are removed.
const newSuffix = ".new"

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
	disk    *durable                 // instead of onDisk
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
		o.disk = &onDisk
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

	database // opened by the first write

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
	if err := refuseRaftState(dir); err != nil {
		return nil, err
	}
	if err := makeFolder(dir, st.o.disk); err != nil {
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
		if err := refuseOrphanJournal(st.path); err != nil {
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
		st.pin, err = openRegular(st.path)
		if err != nil {
			return nil, refuse(st.path, err)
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

// create writes a new state file with everything that from dumps, which may be nil, and the latest time of
// any decision (unix ns). The file gets its name when it is complete and on disk, and replaces nothing. After
// an error, the State is unchanged.
func (st *State) create(from dump, latest int64) error {
	path := st.path + newSuffix
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove an incomplete state file: %w", err)
	}
	n, err := writeFile(path, st.o, from, latest, nil)
	if err != nil {
		return err
	}
	defer os.Remove(path)
	err = st.o.disk.publish(path, st.path)
	if errors.Is(err, errNameNotSynced) {
		err = errors.Join(err, os.Remove(st.path))
	}
	if err != nil {
		n.pin.Close()
		return err
	}
	st.abandon()
	if st.pin != nil {
		st.pin.Close()
	}
	st.pin, st.hdr, st.known, st.tried, st.created = n.pin, n.hdr, n.known, nil, true
	return nil
}

// writeFile is create for any path where no file exists. It returns a State that only reads the file. After
// an error there is no file.
func writeFile(path string, o Options, from dump, latest int64, pace func(worked time.Duration)) (*State, error) {
	now := o.now().UnixNano()
	n := &State{path: path, o: o, hdr: &header{
		format: FormatVersion, latest: latest, created: cmp.Or(o.created, now), saved: now, eras: []group{{id: 1}},
		createdBy: o.Version, writtenBy: o.Version,
	}}
	if err := n.open(path, os.O_CREATE|os.O_EXCL); err != nil {
		return nil, err
	}
	err := errors.Join(n.fill(from, pace), n.shut())
	if err == nil {
		n.pin, err = os.Open(path)
	}
	if err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	return n, nil
}

// fill writes what from dumps as the base of a new file. The header comes last, so the file contains
// everything or nothing.
func (st *State) fill(from dump, pace func(worked time.Duration)) error {
	if from == nil {
		return st.write(st.hdr, change{})
	}
	base := group{id: 1}
	var work batch
	litter := garbage{force: st.o.ForceGC}
	for more := true; more; work.reset() {
		place := chunkPlace{baseChunk, base.id, base.chunks}
		more = work.fill(from, place, 0, &st.o, pace)
		before := base.bytes
		for _, c := range work.chunks() {
			base.add(c)
		}
		if !more {
			st.hdr.base = base
		}
		if err := st.write(st.hdr, change{place: place, chunks: work.chunks()}); err != nil {
			return err
		}
		litter.add(int64(base.bytes - before))
	}
	litter.giveBack()
	return nil
}

// reopen opens the file for writing, after checking that it is complete and still the one that was loaded or
// written last.
func (st *State) reopen() error {
	r, err := openReader(st.path, false)
	if err != nil {
		return err
	}
	defer r.Close()
	if err := st.recognize(r); err != nil {
		return err
	}
	return st.open(st.path, 0)
}

// open opens the file at path for writing. After an error nothing is open or locked.
func (st *State) open(path string, flags int) error {
	// NoFreelistSync is only for opening. Without it, bbolt would add a transaction of its own, without our
	// header, to a file that has no list of free pages.
	err := st.database.open(path, flags, bolt.Options{NoFreelistSync: true}, func(f *os.File) error {
		if st.pin != nil && !sameFile(f, st.pin) {
			return replaced(st.path)
		}
		return nil
	})
	if err != nil {
		return err
	}
	// Every transaction must write the list of free pages. Otherwise each failed write makes bbolt look for
	// them in all pages, in its own goroutine, where a damaged page ends the process.
	st.db.NoFreelistSync = false
	st.db.NoSync, st.db.NoGrowSync = st.o.disk.relaxed, st.o.disk.relaxed
	return nil
}

// unmapRead removes the pages that bbolt has read from the resident set. bbolt deletes a base by reading all
// its pages, and those of ten million buckets are some 360 MB.
func (st *State) unmapRead() {
	if st.db == nil {
		return
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	var err error // a failure only makes a figure larger
	defer trap(&err)
	err = st.db.View(func(tx *bolt.Tx) error {
		// The database stays mapped during a transaction. The file may be longer than the map.
		return unmap(st.db, tx.Size())
	})
}

// Close unlocks the folder and writes nothing. It is for a State that was not started; after Start, close the
// Flusher.
func (st *State) Close() error {
	err := st.shut()
	if st.pin != nil {
		st.pin.Close()
		st.pin = nil
	}
	return errors.Join(err, st.lock.Release())
}

// change is what a transaction does in addition to writing the header.
type change struct {
	place  chunkPlace // of the first chunk
	chunks [][]byte   // sealed
	drop   bool       // delete everything that the header does not refer to
}

// write runs one transaction, which makes next the header. After an error the change may or may not be on
// disk, and it is safe to repeat it.
func (st *State) write(next *header, c change) error {
	err := st.o.commit(func() error { return st.transact(next, c) })
	if err != nil {
		st.abandon() // bbolt forgets what it knows of the file
	}
	return err
}

func (st *State) transact(next *header, c change) error {
	if st.pin != nil {
		if err := st.check(); err != nil {
			return err
		}
	}
	err := st.update(func(tx *bolt.Tx) error {
		if st.o.during != nil {
			st.o.during()
		}
		if c.drop {
			if err := drop(tx, next); err != nil {
				return err
			}
		}
		if len(c.chunks) > 0 {
			b, err := tx.CreateBucketIfNotExists([]byte(c.place.bucket()))
			if err != nil {
				return err
			}
			b.FillPercent = 1 // keys are only added at the end
			for i, chunk := range c.chunks {
				if err := b.Put(chunkKey(c.place.index+uint64(i)), chunk); err != nil {
					return err
				}
			}
		}
		b, err := tx.CreateBucketIfNotExists([]byte(headerBucket))
		if err != nil {
			return err
		}
		next.tx = uint64(tx.ID())
		st.tried = next.append(nil)
		if err := b.Put([]byte(headerKey), st.tried); err != nil {
			return err
		}
		return st.listed()
	})
	if err == nil {
		st.known, st.tried, st.tx = st.tried, nil, next.tx
	}
	return err
}

// listed checks the first page of the list of free pages, because a commit trusts it. If it was overwritten,
// bbolt may try to free four thousand million pages and use up all memory.
func (st *State) listed() error {
	info, err := st.file.Stat()
	if err != nil {
		return err
	}
	_, err = boltfile.Open(st.file, info.Size())
	return err
}

// drop deletes the buckets that the header does not refer to. The work depends on the number of chunks, not
// on their size, so one transaction is short enough. Chunks that an unfinished flush left in the newest era
// stay, because the next flush overwrites them.
func drop(tx *bolt.Tx, h *header) error {
	var names []string
	runs := h.runs()
	err := tx.ForEach(func(name []byte, _ *bolt.Bucket) error {
		if string(name) != headerBucket && runs[string(name)] == nil {
			names = append(names, string(name))
		}
		return nil
	})
	for _, name := range names {
		err = errors.Join(err, tx.DeleteBucket([]byte(name)))
	}
	return err
}
