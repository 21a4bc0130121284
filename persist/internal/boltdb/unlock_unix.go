//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package boltdb

import (
	"os"
	"syscall"
)

// UnlockAndClose unlocks and closes a file. If the file is still mapped into memory, closing it would not unlock it.
func UnlockAndClose(f *os.File) {
	_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN)
	f.Close()
}
