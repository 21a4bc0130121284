package boltdb

import (
	"fmt"
	"os"
	"runtime/debug"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/stint-dev/stint/persist/internal/boltfile"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// PageSize is the page size of new files in bytes, the same on every machine. By default bbolt uses the OS page
// size, which can be 16 or 64 KiB.
const PageSize = 4096

// LockTimeout limits the wait for bbolt's own file lock. A program that ignores the directory lock may be holding
// it.
const LockTimeout = time.Second

// DB is a bbolt database that is open for writing. bbolt maps its file into memory, and panics or faults when the
// disk fails or the file is corrupt. DB turns both into errors.
type DB struct {
	Bolt *bolt.DB // nil: not open
	File *os.File // the file that Bolt has open
}

// Open opens a database. accept, if not nil, may reject the file before bbolt reads it. After an error
// nothing is open or locked.
func (d *DB) Open(path string, flags int, o bolt.Options, accept func(*os.File) error) (err error) {
	defer func() {
		if err != nil {
			if d.File != nil {
				UnlockAndClose(d.File) // still open if bbolt panicked or accept rejected the file
			}
			*d = DB{}
		}
	}()
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer RecoverPanic(&err) // runs before the deferred cleanup, which needs err
	o.Timeout = LockTimeout
	o.PageSize = PageSize
	o.FreelistType = bolt.FreelistMapType
	o.NoStatistics = true
	o.OpenFile = func(name string, flag int, perm os.FileMode) (*os.File, error) {
		// Clear O_CREATE, or bbolt would recreate a file that has disappeared.
		f, err := os.OpenFile(name, flag&^os.O_CREATE|flags, perm)
		if err != nil {
			return nil, err
		}
		d.File = f
		if accept != nil {
			if err := accept(f); err != nil {
				return nil, err
			}
		}
		return f, nil
	}
	d.Bolt, err = bolt.Open(path, 0o600, &o)
	return err
}

// Update runs one transaction.
func (d *DB) Update(f func(*bolt.Tx) error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer RecoverPanic(&err)
	return d.Bolt.Update(f)
}

// Close closes the database, if it is open.
func (d *DB) Close() (err error) {
	if d.Bolt == nil {
		return nil
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer RecoverPanic(&err)
	db := d.Bolt
	d.Bolt = nil
	return db.Close()
}

// Abandon closes the database after a failure.
func (d *DB) Abandon() {
	db := d.Bolt
	file := d.File
	*d = DB{}
	if db != nil {
		Abandon(db.Close, file)
	}
}

// Abandon closes a database that may have panicked. After a panic in a transaction, bbolt's Close blocks forever,
// so closeDB runs in its own goroutine. If it has not finished within LockTimeout, Abandon unlocks and closes file
// directly.
func Abandon(closeDB func() error, file *os.File) {
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		var err error
		defer RecoverPanic(&err)
		debug.SetPanicOnFault(true)
		_ = closeDB()
	}()
	t := time.NewTimer(LockTimeout)
	defer t.Stop()
	select {
	case <-closed:
	case <-t.C:
		UnlockAndClose(file)
	}
}

// RecoverPanic turns a panic of bbolt into an error. It must be deferred directly.
func RecoverPanic(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("bbolt panicked: %v", p)
	}
}

// OpenUnmapped opens a bbolt database read-only, without mmap.
func OpenUnmapped(path string) (*os.File, *boltfile.File, error) {
	f, err := fileerr.OpenRegular(path)
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err == nil && info.Size() == 0 {
		err = fileerr.Damaged("it is empty")
	}
	var b *boltfile.File
	if err == nil {
		b, err = boltfile.Open(f, info.Size())
	}
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, b, nil
}

// ReleasePages drops bbolt's mapped pages from the process's resident set. They accumulate because bbolt reads all
// pages of a bucket to delete it: about 360 MB for a dump of ten million token buckets.
func (d *DB) ReleasePages() {
	if d.Bolt == nil {
		return
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	var err error // ignored: a failure only leaves the resident set larger
	defer RecoverPanic(&err)
	err = d.Bolt.View(func(tx *bolt.Tx) error {
		// The transaction keeps the database mapped. Use tx.Size, because the file may be longer than the mapping.
		return dropResidentPages(d.Bolt, tx.Size())
	})
}
