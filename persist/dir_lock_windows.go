package persist

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// lockByte is the offset of the locked byte, far beyond the file's content. A Windows lock also blocks reads, and
// the PID must stay readable.
const lockByte = 1 << 30

// lockFile locks an open file without waiting, exclusively or shared with others. The error is ErrLocked if
// another process has the lock.
func lockFile(f *os.File, exclusive bool) error {
	flags := uint32(windows.LOCKFILE_FAIL_IMMEDIATELY)
	if exclusive {
		flags |= windows.LOCKFILE_EXCLUSIVE_LOCK
	}
	err := windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, &windows.Overlapped{Offset: lockByte})
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrLocked
	}
	return err
}
