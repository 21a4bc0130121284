package main

import (
	"context"
	"log/slog"
	"runtime/debug"
	"slices"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/memcap"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/grid"
	"github.com/stint-dev/stint/server/input"
)

const (
	mebibyte = 1 << 20
	// overheadBytes is the memory reserved for everything except keys, in bytes: connections, scripts, the Raft log and
	// the program. At most half of the memory cap is reserved.
	overheadBytes = 256 * mebibyte
	// memoryCheckInterval is how often the budget checks for a CONFIG SET maxmemory, or for data that outgrows the
	// cap.
	memoryCheckInterval = time.Second
)

// memoryBudget keeps the process under the system's memory cap, with --max-memory and Go's soft limit.
type memoryBudget struct {
	cap              memcap.Cap
	derive           bool              // --max-memory was not given
	cgo              bool              // built with cgo, so the C library creates the threads
	setGoLimit       func(int64) int64 // debug.SetMemoryLimit; nil if GOMEMLIMIT is set
	log              *slog.Logger
	keys             *engine.Keyspace
	derivedMaxMemory int64 // the --max-memory that applyDefaultMaxMemory set last
	checkedMaxMemory int64 // the --max-memory that updateGoLimitAndWarn saw last, or -1
	warnedNearCap    bool  // the warning that the keys nearly fill the cap has been logged
}

// newMemoryBudget returns nil if there is no memory cap. It sets Go's soft memory limit immediately, because
// garbage from loading the state could otherwise double the heap.
func newMemoryBudget(p *cli.Process, c memcap.Cap, derive bool, log *slog.Logger) *memoryBudget {
	if c.Bytes == 0 {
		return nil
	}
	b := &memoryBudget{cap: c, derive: derive, cgo: usesCgo(), log: log, checkedMaxMemory: -1}
	if given, _ := p.Lookup("GOMEMLIMIT"); given == "" {
		b.setGoLimit = debug.SetMemoryLimit
		b.setGoLimit(b.goMemoryLimit(0))
	}
	return b
}

// bytesForKeys returns the part of the memory cap that is available for keys and their garbage.
func (b *memoryBudget) bytesForKeys() int64 { return b.cap.Bytes - min(overheadBytes, b.cap.Bytes/2) }

// maxMemoryCeiling returns the largest --max-memory that fits under the cap, in bytes. Keys may exceed --max-memory
// by a quarter, receipts may take another eighth and reports a sixteenth, and the garbage collector needs headroom
// too.
func (b *memoryBudget) maxMemoryCeiling() int64 { return b.bytesForKeys() / 3 * 2 }

// defaultMaxMemory returns the default for --max-memory, given the bytes used by the loaded keys. The default
// leaves less headroom as usage nears maxMemoryCeiling. Otherwise each restart during a flood of keys would raise
// the limit, until the process is killed.
func (b *memoryBudget) defaultMaxMemory(used int64) int64 {
	headroom := max(min(used, b.maxMemoryCeiling()-used)/4, mebibyte)
	return max(b.bytesForKeys()/2, used+headroom+mebibyte-1) / mebibyte * mebibyte
}

// goMemoryLimit returns Go's soft memory limit in bytes. The limit leaves a margin below the cap for memory that
// the runtime does not count. However, the limit is always above the bytes in use, so that the garbage collector
// does not run continuously.
func (b *memoryBudget) goMemoryLimit(used int64) int64 {
	margin := b.cap.Bytes / 8
	if b.cap.CountsMappings() {
		// Use a wider margin. The runtime never unmaps heap memory, so released pages still count against this cap.
		// A large object that fits into no gap extends the mapping further.
		margin = b.cap.Bytes / 4
	}
	return max(b.cap.Bytes-margin, used+used/16+8*mebibyte)
}

// onStateLoaded applies the budget to the keyspace. It is called after the state is loaded and before the first
// client is served.
func (b *memoryBudget) onStateLoaded(keys *engine.Keyspace) {
	b.keys = keys
	keys.SetMemoryCap(b.bytesForKeys())
	b.applyDefaultMaxMemory()
	b.updateGoLimitAndWarn()
	if b.cgo && b.cap.CountsMappings() {
		// With glibc, each new thread maps a stack of 8 MiB and an arena of 64 MiB. The runtime starts threads on
		// demand, so the budget cannot reserve memory for them.
		b.log.Warn("this build uses cgo, whose threads can exhaust a ulimit before --max-memory is reached: use a release, build with CGO_ENABLED=0, or cap the cgroup instead",
			b.logAttrs()...)
	}
}

// usesCgo reports whether the program was built with cgo. Releases are not.
func usesCgo() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "1"})
}

// applyDefaultMaxMemory sets --max-memory to its derived default, unless an operator has chosen a value.
func (b *memoryBudget) applyDefaultMaxMemory() {
	limit := b.defaultMaxMemory(b.keys.UsedMemory())
	if !b.derive || b.keys.MaxMemory() != b.derivedMaxMemory || limit <= b.derivedMaxMemory {
		return
	}
	b.derivedMaxMemory = limit
	b.keys.SetMaxMemory(limit)
	b.log.Info("--max-memory is derived from the memory cap", b.logAttrs()...)
}

// updateGoLimitAndWarn adjusts Go's soft memory limit to the current usage. It also logs a warning when
// --max-memory or the data becomes too large for the memory cap.
func (b *memoryBudget) updateGoLimitAndWarn() {
	used, limit := b.keys.UsedMemory(), b.keys.MaxMemory()
	soft := b.goMemoryLimit(used + b.keys.ReceiptStats().Memory)
	if b.setGoLimit != nil && b.setGoLimit(-1) != soft { // skip an unchanged limit, because setting it stops the world briefly
		b.setGoLimit(soft)
	}
	chosen := !b.derive || limit != b.derivedMaxMemory
	if limit != b.checkedMaxMemory && chosen && (limit == 0 || limit > b.maxMemoryCeiling()) {
		b.log.Warn("--max-memory allows more than the memory cap holds, so the system may kill the server: lower it, leave it out, or raise the cap",
			append(b.logAttrs(), "fits", input.FormatSize(b.maxMemoryCeiling()/mebibyte*mebibyte))...)
	}
	b.checkedMaxMemory = limit
	switch {
	case used > b.maxMemoryCeiling() && !b.warnedNearCap:
		b.warnedNearCap = true
		b.log.Warn("the keys take nearly all of the memory cap, so the system may kill the server: raise the cap", b.logAttrs()...)
	case used < b.bytesForKeys()/2:
		b.warnedNearCap = false
	}
}

func (b *memoryBudget) logAttrs() []any {
	return []any{
		"max_memory", input.FormatSize(b.keys.MaxMemory()), "used_memory", b.keys.UsedMemory(),
		"cap", input.FormatSize(b.cap.Bytes / mebibyte * mebibyte), "cap_from", b.cap.Source,
	}
}

// watch calls updateGoLimitAndWarn periodically until stop is closed. A Raft node has all its keys only once
// waitReady succeeds, so the default --max-memory is recomputed until then.
func (b *memoryBudget) watch(waitReady func(context.Context) error, stop <-chan struct{}) {
	for ready := false; ; b.updateGoLimitAndWarn() {
		tick := time.After(grid.Until(time.Now(), memoryCheckInterval)) // before waitReady, so that no pause follows its timeout
		if !ready {
			ctx, cancel := context.WithTimeout(context.Background(), memoryCheckInterval)
			ready = waitReady(ctx) == nil
			cancel()
			b.applyDefaultMaxMemory()
		}
		select {
		case <-tick:
		case <-stop:
			return
		}
	}
}
