//go:build !unix

package introspect

import "time"

// cpuTime returns zeros, because CPU time is not measured on this platform.
func cpuTime() (sys, user time.Duration) { return 0, 0 }
