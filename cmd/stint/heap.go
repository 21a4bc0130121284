package main

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// heapRoom is how much garbage may pile up between two collections of a small heap, in bytes. HTTP and gRPC make
	// kilobytes of it a request, and by default Go would collect after 4 MiB.
	heapRoom = 32 << 20
	// leastHeap is Go's smallest goal at GOGC=100, in bytes. It grows with GOGC.
	leastHeap = 4 << 20
)

// gcPercent is the GOGC that leaves heapRoom above so many live bytes. From heapRoom on, it is Go's default.
func gcPercent(live uint64) int { return int(max(100, 100*heapRoom/max(live, leastHeap))) }

// keepHeapRoom sets GOGC after each collection, for the rest of the process. was is its current value.
func keepHeapRoom(was int) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"}}
	metrics.Read(live)
	percent := gcPercent(live[0].Value.Uint64() + live[1].Value.Uint64() + live[2].Value.Uint64())
	percent -= percent % 25
	if percent != was { // in steps, because a change stops all goroutines for a moment
		debug.SetGCPercent(percent)
	}
	runtime.AddCleanup(new(*byte), keepHeapRoom, percent) // garbage that the next collection finds
}
