// Package memlimit keeps large input within Go's memory limit. stint derives that limit from the system's memory
// cap. An operator or an embedder may also set it with GOMEMLIMIT. The limit is soft: near it, the runtime merely
// collects garbage more often. Code that allocates for input must therefore check first.
package memlimit

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// maxLimit is the limit assumed, in bytes, if the process has no memory limit or a larger one. No realistic input
// needs this much.
const maxLimit = 8 << 30

// Limit returns the memory limit in bytes, but at most 8 GiB.
func Limit() int64 { return min(debug.SetMemoryLimit(-1), maxLimit) }

// Free returns how many bytes are left below the memory limit, but at most 8 GiB. If less than that appears free,
// it first runs a garbage collection, which is slow.
func Free() int64 {
	limit := debug.SetMemoryLimit(-1)
	if limit-bytesInUse() >= maxLimit {
		return maxLimit
	}
	runtime.GC()
	return min(max(limit-bytesInUse(), 0), maxLimit)
}

// Fits reports whether the given number of bytes is free. It runs a slow garbage collection only if they do not fit
// otherwise.
func Fits(bytes int64) bool { return debug.SetMemoryLimit(-1)-bytesInUse() >= bytes || Free() >= bytes }

// bytesInUse returns the bytes that the runtime cannot use for new objects.
func bytesInUse() int64 {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}, {Name: "/memory/classes/heap/free:bytes"}}
	metrics.Read(s)
	return int64(s[0].Value.Uint64() - s[1].Value.Uint64() - s[2].Value.Uint64())
}
