//go:build !linux && !darwin

package scripts

import "time"

var start = time.Now()

// threadCPUTime approximates the thread's CPU time. This platform does not provide it, so elapsed time is used
// instead.
func threadCPUTime() time.Duration { return time.Since(start) }
