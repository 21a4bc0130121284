package disktest

import (
	"os"
	"syscall"
)

// init points TMPDIR at /dev/shm, unless TMPDIR is set or /dev/shm has less than 1 GiB free, as in a container. The
// tests create and delete thousands of files, which on a busy disk takes longer than all their other work.
func init() {
	const dir, writable = "/dev/shm", 2
	var fs syscall.Statfs_t
	if os.Getenv("TMPDIR") == "" && syscall.Statfs(dir, &fs) == nil && fs.Bavail*uint64(fs.Bsize) >= 1<<30 && syscall.Access(dir, writable) == nil {
		if err := os.Setenv("TMPDIR", dir); err != nil {
			panic(err)
		}
	}
}
