package main

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// heapHeadroom is how much garbage may pile up between two collections of a small heap, in bytes. HTTP and gRPC make
	// kilobytes of it a request, and by default Go would collect after 4 MiB.
	heapHeadroom = 32 << 20
	// minHeapGoal is Go's smallest goal at GOGC=100, in bytes. It grows with GOGC.
	minHeapGoal = 4 << 20
)

// gcPercent is the GOGC that leaves heapRoom above so many live bytes. From heapRoom on, it is Go's default.
func gcPercent(liveBytes uint64) int {
	return int(max(100, 100*heapHeadroom/max(liveBytes, minHeapGoal)))
}

// maintainHeapHeadroom sets GOGC after each collection, for the rest of the process. was is its current value.
func maintainHeapHeadroom(currentGOGC int) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"}}
	metrics.Read(live)
	percent := gcPercent(live[0].Value.Uint64() + live[1].Value.Uint64() + live[2].Value.Uint64())
	percent -= percent % 25
	if percent != currentGOGC { // in steps, because a change stops all goroutines for a moment
		debug.SetGCPercent(percent)
	}
	runtime.AddCleanup(new(*byte), maintainHeapHeadroom, percent) // garbage that the next collection finds
}
