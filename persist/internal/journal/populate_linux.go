package journal

import "golang.org/x/sys/unix"

// prefault takes the page faults of a new block now, so that no append has to. Before Linux 5.14 it does nothing.
func (b block) prefault() { _ = unix.Madvise(b, unix.MADV_POPULATE_WRITE) }
