package persist

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// leastGarbage is how many bytes of garbage justify a collection.
const leastGarbage = 4 << 20

// garbage runs the garbage collector when enough was written. bbolt copies every value that it writes and
// drops the copy. Go itself would only collect when the heap has doubled, and the heap is mostly the engine's
// tables, so a process of one gigabyte would grow to two. We collect when a sixteenth of the live heap was
// written. The tables have few pointers, so this takes some milliseconds, and only the goroutine that writes
// waits for it.
type garbage struct {
	force bool  // Options.ForceGC; without it, bytes are only counted
	young int64 // bytes since the last collection
	all   int64 // bytes since memory was last returned to the system

	sample [1]metrics.Sample
}

// most is how many bytes of garbage are tolerated.
func (g *garbage) most() int64 {
	g.sample[0].Name = "/gc/heap/live:bytes"
	metrics.Read(g.sample[:])
	live := int64(0)
	if v := g.sample[0].Value; v.Kind() == metrics.KindUint64 {
		live = int64(v.Uint64())
	}
	return max(leastGarbage, live/16)
}

// add counts bytes that were written.
func (g *garbage) add(n int64) {
	g.young += n
	g.all += n
	if g.force && g.young >= leastGarbage && g.young >= g.most() {
		g.young = 0
		runtime.GC()
	}
}

// giveBack reports whether much was written since the last time. If so, and with force, it returns unused
// memory to the system.
func (g *garbage) giveBack() bool {
	if g.all < leastGarbage || g.all < g.most() {
		return false
	}
	g.young, g.all = 0, 0
	if g.force {
		debug.FreeOSMemory()
	}
	return true
}

// freeMemory returns memory to the system after large writes. It is called between flushes.
func (d *drain) freeMemory() {
	if d.work.n+d.dumpWork.n > 0 || d.dumping() {
		return // there is more to write
	}
	if d.garbage.all >= leastGarbage {
		d.work, d.dumpWork = batch{}, batch{}
	}
	if d.garbage.giveBack() {
		d.st.db.ReleasePages()
	}
}
