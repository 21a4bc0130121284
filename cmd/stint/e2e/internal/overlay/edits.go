package main

import _ "embed"

var (
	//go:embed runtime.go.txt
	runtimeAddition string
	//go:embed maps.go.txt
	mapsAddition string
)

// goAdditions are new files in the standard library, with what goEdits calls.
var goAdditions = map[string]string{
	"runtime/replay.go":               runtimeAddition,
	"internal/runtime/maps/replay.go": mapsAddition,
}

func goEdits() []edit {
	edits := []edit{
		// Hash functions get the same keys in every process.
		replace("runtime/rand.go", "globalRand.state.Init(*seed)", "globalRand.state.Init([32]byte{})"),

		// Maps, math/rand, select and timers that are due together draw from the seed. A new thread draws nothing.
		insertAfter("runtime/rand.go", "func rand() uint64 {", "if replay.on { return replayRand() }"),
		replace("runtime/rand.go", "mp.cheaprand = uint32(rand())", "mp.cheaprand = uint32(bootstrapRand())"),
		replace("runtime/rand.go", "mp.cheaprand64 = rand()", "mp.cheaprand64 = bootstrapRand()"),
		replace("runtime/select.go", "cheaprandn(uint32(norder + 1))", "randn(uint32(norder + 1))"),
		replace("runtime/time.go", "t.rand = cheaprand()", "t.rand = rand32()"),

		// A select starts its timers in the order of its channels' locks, so that goes by age instead of address.
		insertAfter("runtime/chan.go", "// list of send waiters\n", "serial uintptr"),
		insertAfter("runtime/chan.go", "c.dataqsiz = uint(size)\n", "c.serial = channelsMade.Add(1)"),
		replace("runtime/select.go", "return uintptr(unsafe.Pointer(c))", "return c.serial"),

		// The seed chooses the next goroutine, which runs until it waits, also through a slow system call.
		insertAfter("runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {", "if replayEnqueue(gp) { return }"),
		insertAfter("runtime/proc.go", "func globrunqput(gp *g) {", "if replayEnqueue(gp) { return }"),
		replace("runtime/proc.go", "// Poll network.\n", "if gp := replayDequeue(); gp != nil { return gp, false, false }\n"),
		insertAfter("runtime/proc.go", "func retake(now int64) uint32 {", "if replay.on { return 0 }"),

		// The collector would preempt goroutines and empty pools, at moments that depend on real time.
		insertAfter("runtime/mgc.go", "func (t gcTrigger) test() bool {", "if replay.on && t.kind != gcTriggerCycle { return false }"),
		insertAfter("runtime/mgc.go", "func GC() {", "if isReplayed(getg()) { replayCollect(); return }"),

		// A mutex changes the order of its waiters when one has waited for a millisecond.
		insertAfter("runtime/sema.go", "func internal_sync_nanotime() int64 {", "if isReplayed(getg()) { return getg().bubble.now }"),

		// Paths appear in replies, so they stay relative to the process's own directory.
		insertAfter("path/filepath/path.go", "func Abs(path string) (string, error) {", "if true { return Clean(path), nil }"),

		// A table whose keys have one hash cannot be split. This is the largest size that it supports.
		replace("internal/runtime/maps/table.go", "const maxTableCapacity = 1024", "const maxTableCapacity = 8192"),
	}
	// No address decides the order of a map.
	hashCalls := map[string]int{"map.go": 5, "table.go": 4, "runtime.go": 2}
	for file, count := range hashCalls {
		edits = append(edits, edit{"internal/runtime/maps/" + file, "typ.Hasher(", "m.replayHash(typ, ", count})
	}
	// The functions for keys of one word have the hash function inlined.
	const inlinedHash = "if memHashAESImplemented && UseAeshash {"
	const addressHash = "if mayHoldAddress(typ.Key) { hash = m.replayHash(typ, nil, m.seed) } else "
	for _, file := range []string{"runtime_fast32.go", "runtime_fast64.go"} {
		edits = append(edits, edit{"internal/runtime/maps/" + file, inlinedHash, addressHash + inlinedHash, 3})
	}
	return edits
}

// stintEdits hide what a node reports about the real process.
var stintEdits = []edit{
	insertAfter("server/internal/handlers/introspect/info.go", "func (w *infoWriter) writeField(name string, value any) {",
		`switch name { case "process_id", "go_version", "goroutines", "used_cpu_sys", "used_cpu_user", `+
			`"used_memory_rss", "used_memory_heap", "mem_fragmentation_ratio", "gc_pause_total_us", "gc_pause_max_us": value = 0 }`),
	replace("server/internal/admin/handler.go",
		", collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))", "); _ = collectors.NewGoCollector"),
}
