package journal

import "golang.org/x/sys/unix"

// prefault faults in the pages of a new block, so that appends take no page faults. Before Linux 5.14 it does
// nothing.
func (b block) prefault() { _ = unix.Madvise(b, unix.MADV_POPULATE_WRITE) }
