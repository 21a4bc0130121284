package main

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// heapHeadroom is how many bytes of garbage may accumulate between two collections of a small heap. Each HTTP
	// or gRPC request allocates kilobytes, and by default Go would collect after 4 MiB.
	heapHeadroom = 32 << 20
	// minHeapGoal is Go's minimum heap goal at GOGC=100, in bytes. The runtime scales it with GOGC.
	minHeapGoal = 4 << 20
)

// gcPercent returns the GOGC value that lets the heap grow by heapHeadroom beyond liveBytes. Once liveBytes reaches
// heapHeadroom, the result is Go's default of 100.
func gcPercent(liveBytes uint64) int {
	return int(max(100, 100*heapHeadroom/max(liveBytes, minHeapGoal)))
}

// maintainHeapHeadroom adjusts GOGC after each garbage collection, for the rest of the process's life.
func maintainHeapHeadroom(currentGOGC int) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"}}
	metrics.Read(live)
	percent := gcPercent(live[0].Value.Uint64() + live[1].Value.Uint64() + live[2].Value.Uint64())
	percent -= percent % 25
	if percent != currentGOGC { // GOGC moves in steps of 25, because each change stops the world briefly
		debug.SetGCPercent(percent)
	}
	runtime.AddCleanup(new(*byte), maintainHeapHeadroom, percent) // runs this function again after the next collection
}
