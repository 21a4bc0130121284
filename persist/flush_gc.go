package persist

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// minGarbageBytes is the minimum amount of garbage that triggers a forced collection.
const minGarbageBytes = 4 << 20

// gcTrigger runs the garbage collector after large writes. bbolt copies every value that it writes and drops the
// copy. Go itself would only collect when the heap has doubled, and the heap is mostly the engine's tables, so a
// process of one gigabyte would grow to two. gcTrigger collects when the bytes written reach a sixteenth of the
// live heap. The tables have few pointers, so this takes some milliseconds, and only the goroutine that writes
// waits for it.
type gcTrigger struct {
	force     bool  // Options.ForceGC; without it, bytes are only counted
	sinceGC   int64 // bytes since the last collection
	sinceFree int64 // bytes since memory was last returned to the system

	sample [1]metrics.Sample
}

// thresholdBytes returns the amount of garbage that triggers a collection.
func (g *gcTrigger) thresholdBytes() int64 {
	g.sample[0].Name = "/gc/heap/live:bytes"
	metrics.Read(g.sample[:])
	live := int64(0)
	if v := g.sample[0].Value; v.Kind() == metrics.KindUint64 {
		live = int64(v.Uint64())
	}
	return max(minGarbageBytes, live/16)
}

// addWritten counts n written bytes.
func (g *gcTrigger) addWritten(n int64) {
	g.sinceGC += n
	g.sinceFree += n
}

// maybeCollect runs the garbage collector if force is set and sinceGC has reached the threshold. It is called
// before a write, because maybeFreeOSMemory collects after the last one.
func (g *gcTrigger) maybeCollect() {
	if g.force && g.sinceGC >= minGarbageBytes && g.sinceGC >= g.thresholdBytes() {
		g.sinceGC = 0
		runtime.GC()
	}
}

// maybeFreeOSMemory reports whether sinceFree has reached the threshold. If so, it resets the counters and, if
// force is set, returns unused memory to the OS.
func (g *gcTrigger) maybeFreeOSMemory() bool {
	if g.sinceFree < minGarbageBytes || g.sinceFree < g.thresholdBytes() {
		return false
	}
	g.sinceGC, g.sinceFree = 0, 0
	if g.force {
		debug.FreeOSMemory()
	}
	return true
}

// freeMemory returns memory to the system after large writes. It is called between flushes.
func (d *checkpointWriter) freeMemory() {
	if d.work.n+d.dumpWork.n > 0 || d.isDumping() {
		return // keep the buffers, because there is more to write
	}
	if d.gc.sinceFree >= minGarbageBytes {
		d.work, d.dumpWork = chunkBatch{}, chunkBatch{}
	}
	if d.gc.maybeFreeOSMemory() {
		d.st.db.ReleasePages()
	}
}
