package snapshot

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// isOpenElsewhere reports whether any process has the file open through another descriptor, for example to copy it.
// It tries to take a write lease, which the kernel grants only if no other descriptor is open. The result is false
// where leases are not supported.
func isOpenElsewhere(f *os.File) bool {
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
	if err == nil {
		_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK) // on failure, closing f releases the lease
	}
	return errors.Is(err, unix.EAGAIN)
}
