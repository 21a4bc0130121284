//go:build !linux && !darwin

package scripts

import "time"

var start = time.Now()

// threadCPUTime returns how long the thread has used a processor. That is unknown here, so time spent waiting counts
// too.
func threadCPUTime() time.Duration { return time.Since(start) }
