package disktest

import (
	"os"
	"syscall"
)

// The tests create and delete thousands of files, which on a busy disk takes longer than all their other
// work. So the files are in memory, unless TMPDIR is set or /dev/shm is as small as a container's.
func init() {
	const dir, writable = "/dev/shm", 2
	var fs syscall.Statfs_t
	if os.Getenv("TMPDIR") == "" && syscall.Statfs(dir, &fs) == nil && fs.Bavail*uint64(fs.Bsize) >= 1<<30 && syscall.Access(dir, writable) == nil {
		if err := os.Setenv("TMPDIR", dir); err != nil {
			panic(err)
		}
	}
}
