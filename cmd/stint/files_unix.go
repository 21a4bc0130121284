//go:build unix

package main

import "syscall"

// openFileLimit returns how many files this process may have open, or 0 if unknown. The Go runtime has already
// raised the soft limit to the hard limit.
func openFileLimit() uint64 {
	var r syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &r) != nil {
		return 0
	}
	return uint64(r.Cur)
}
