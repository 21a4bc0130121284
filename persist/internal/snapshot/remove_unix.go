//go:build unix

package snapshot

import (
	"os"
	"syscall"

	"github.com/stint-dev/stint/persist/internal/durable"
)

// unlinkFile unlinks path. If path was the last link to a large file, it returns the open file and its size. The
// file's blocks stay allocated until it is truncated or closed.
func unlinkFile(path string) (orphan *os.File, size int64, err error) {
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() <= durable.FreeBytes {
		return nil, 0, os.Remove(path)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return nil, 0, os.Remove(path)
	}
	err = os.Remove(path)
	var stat syscall.Stat_t
	if err != nil || syscall.Fstat(int(f.Fd()), &stat) != nil || stat.Nlink > 0 {
		_ = f.Close() // nothing was written
		return nil, 0, err
	}
	return f, stat.Size, nil
}
