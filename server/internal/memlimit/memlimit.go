// Package memlimit keeps large input within Go's memory limit, which stint derives from the system's memory cap and an
// operator or an embedder may set with GOMEMLIMIT. The runtime only collects more often near that limit, so whoever
// allocates for input must ask first.
package memlimit

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// maxLimit stands in for the limit of a process that has none or a larger one, in bytes. No real input needs as much.
const maxLimit = 8 << 30

// Limit returns the memory limit in bytes, but at most 8 GiB.
func Limit() int64 { return min(debug.SetMemoryLimit(-1), maxLimit) }

// Free returns how many bytes are left below the memory limit, but at most 8 GiB. Under a limit it collects the garbage
// first, so it is slow.
func Free() int64 {
	limit := debug.SetMemoryLimit(-1)
	if limit-bytesInUse() >= maxLimit {
		return maxLimit
	}
	runtime.GC()
	return min(max(limit-bytesInUse(), 0), maxLimit)
}

// Fits reports whether so many bytes are free. It is slow only if they would not be without a collection.
func Fits(bytes int64) bool { return debug.SetMemoryLimit(-1)-bytesInUse() >= bytes || Free() >= bytes }

// bytesInUse returns the bytes that the runtime cannot use for new objects.
func bytesInUse() int64 {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}, {Name: "/memory/classes/heap/free:bytes"}}
	metrics.Read(s)
	return int64(s[0].Value.Uint64() - s[1].Value.Uint64() - s[2].Value.Uint64())
}
