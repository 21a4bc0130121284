//go:build unix

package introspect

import (
	"syscall"
	"time"
)

// cpuTime returns the system and user CPU time of the process.
func cpuTime() (sys, user time.Duration) {
	var usage syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &usage) != nil {
		return 0, 0
	}
	return time.Duration(usage.Stime.Nano()), time.Duration(usage.Utime.Nano())
}
