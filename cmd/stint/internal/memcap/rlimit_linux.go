package memcap

import "syscall"

// rlimits returns RLIMIT_DATA and RLIMIT_AS in bytes, or 0 for none.
func rlimits() (data, space int64) { return rlimit(syscall.RLIMIT_DATA), rlimit(syscall.RLIMIT_AS) }

func rlimit(resource int) int64 {
	var r syscall.Rlimit
	if syscall.Getrlimit(resource, &r) != nil || r.Cur >= unlimited {
		return 0
	}
	return int64(r.Cur)
}
