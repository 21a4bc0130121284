package persist

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/stint-dev/stint/persist/internal/boltfile"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// A process can go on writing to a file that was removed or replaced, and a restart would find none of those
// writes. So the file is checked before each transaction, and again before a flush reports success.

// ErrReplaced means that the state file was replaced or overwritten while in use. Flushes fail, and leave the
// replacement unchanged. When it is moved away, the next flush writes the whole state to a new file.
var ErrReplaced = errors.New("replaced by another file")

// errRemoved: there is no file at the path. The next flush creates one.
var errRemoved = errors.New("the state file was removed while in use")

func replacedError(path string) error {
	return &fileerr.Error{
		Fact:     fmt.Sprintf("the file %s is not the state file that this server has written: it was replaced or changed while in use, and is left as it is", path),
		Advice:   "move it away, and the server writes its in-memory state to a new file",
		Sentinel: ErrReplaced, Cause: fs.ErrExist,
	}
}

// checkNotReplaced returns an error unless st.path is still the file that this process wrote, and contains the last
// transaction. It costs a few system calls, or more after a failed write, when the file must be reopened.
//
// Errors wrap errRemoved or ErrReplaced, or come from the system. Reopening may also report an invalid file, as
// openReader does.
func (st *State) checkNotReplaced() error {
	if _, err := os.Lstat(st.path); errors.Is(err, fs.ErrNotExist) {
		return errRemoved
	}
	there, err := os.Stat(st.path)
	if err != nil { // for example a dangling symlink; do not recreate the file, because only the operator knows where it belongs
		return fmt.Errorf("stat the state file: %w", err)
	}
	ours, err := st.pin.Stat()
	if err != nil {
		return fmt.Errorf("stat the state file: %w", err)
	}
	if !os.SameFile(there, ours) {
		return replacedError(st.path)
	}
	if st.db.Bolt == nil {
		return st.reopen()
	}
	// Somebody may have copied a backup over the content of the file.
	f, err := boltfile.Open(st.pin, ours.Size())
	if errors.Is(err, boltfile.ErrNotBolt) || errors.Is(err, boltfile.ErrDamaged) || (err == nil && f.Transaction() != st.tx) {
		return replacedError(st.path)
	}
	return err
}

// checkSameFile verifies that r has this State's file open, and that the file's header is from the last successful
// or attempted write.
func (st *State) checkSameFile(r *StateReader) error {
	found := r.hdr.append(nil)
	if !sameFile(r.file, st.pin) || (!bytes.Equal(found, st.known) && !bytes.Equal(found, st.tried)) {
		return replacedError(st.path)
	}
	st.known, st.tried, st.tx = found, nil, r.hdr.tx
	return nil
}

func sameFile(a, b *os.File) bool {
	x, errX := a.Stat()
	y, errY := b.Stat()
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// recreateStateFile writes everything in memory to a new file, because the state file was removed. On failure, d is
// left unchanged, because the old file may come back.
func (d *checkpointWriter) recreateStateFile() (keys int, err error) {
	all := d.ks.Dump()
	if err = datadir.Create(d.st.dir, d.st.o.disk); err == nil {
		err = d.st.createFile(all, d.ks.Latest())
	}
	if err != nil {
		return 0, fmt.Errorf("%w, and a new one cannot be made: %w", errRemoved, err)
	}
	d.st.o.Logger.Error("the state file was removed while in use: the in-memory state was written to a new file", "file", d.st.path)
	// Discard the rest of the unfinished checkpoint: the new file already has those values, or newer ones.
	for d.work.reset(); d.checkpoint != nil && d.more; d.work.reset() {
		d.more = d.work.fill(d.checkpoint, d.nextChunkPosition(), 0, &d.st.o, nil)
	}
	d.checkpoint, d.dump, d.drop = nil, nil, false
	d.dumpWork.reset()
	d.wrote, d.idle = d.st.hdr.base.bytes, false
	return all.Keys(), nil
}
