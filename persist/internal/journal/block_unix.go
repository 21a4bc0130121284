//go:build unix

package journal

import (
	"os"

	"golang.org/x/sys/unix"
)

// block is a shared memory mapping of part of the file, so a write reaches the page cache without a system call. If
// the disk fails, an access raises SIGBUS.
type block []byte

func openBlock(f *os.File, at int64) (block, error) {
	b, err := unix.Mmap(int(f.Fd()), at, BlockSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return b, os.NewSyscallError("mmap", err)
}

func (b block) write(at int, p []byte) error {
	copy(b[at:], p)
	return nil
}

func (b block) copyData(from block) error { return b.write(blockHeader, from[blockHeader:]) }

func (b block) close() { _ = unix.Munmap(b) }
