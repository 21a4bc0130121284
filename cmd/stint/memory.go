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
	"github.com/stint-dev/stint/server"
)

const (
	mebibyte = 1 << 20
	// overhead is the memory for all but keys, in bytes: connections, scripts, the Raft log, the program. Under a small
	// cap it is half of that.
	overhead = 256 * mebibyte
	// memoryCheckInterval is how soon CONFIG SET maxmemory, or data that outgrows the cap, is noticed.
	memoryCheckInterval = time.Second
)

// memoryBudget keeps the process under the system's memory cap, with --max-memory and Go's soft limit.
type memoryBudget struct {
	cap           memcap.Cap
	derive        bool              // --max-memory was not given
	cgo           bool              // the C library creates the threads
	setSoft       func(int64) int64 // debug.SetMemoryLimit; nil if GOMEMLIMIT is set
	log           *slog.Logger
	keys          *engine.Keyspace
	derived       int64 // the limit that fit has set
	checked       int64 // the limit that review saw last, or -1
	warnedNearCap bool  // review has warned of the data
}

// newMemoryBudget returns nil without a cap. It sets the soft limit at once, because the garbage of loading the state
// could double the heap.
func newMemoryBudget(p *cli.Process, c memcap.Cap, derive bool, log *slog.Logger) *memoryBudget {
	if c.Bytes == 0 {
		return nil
	}
	b := &memoryBudget{cap: c, derive: derive, cgo: usesCgo(), log: log, checked: -1}
	if given, _ := p.Lookup("GOMEMLIMIT"); given == "" {
		b.setSoft = debug.SetMemoryLimit
		b.setSoft(b.goMemoryLimit(0))
	}
	return b
}

// bytesForKeys is the memory for keys and their garbage, in bytes.
func (b *memoryBudget) bytesForKeys() int64 { return b.cap.Bytes - min(overhead, b.cap.Bytes/2) }

// maxMemoryCeiling is the largest --max-memory that fits, in bytes. Keys may take a quarter more and receipts an eighth, and the
// collector needs some.
func (b *memoryBudget) maxMemoryCeiling() int64 { return b.bytesForKeys() / 3 * 2 }

// defaultMaxMemory is the default of --max-memory with so many bytes of keys loaded. The headroom above them shrinks towards the
// ceiling, or restarts during a flood of keys would raise the limit until the process dies.
func (b *memoryBudget) defaultMaxMemory(used int64) int64 {
	headroom := max(min(used, b.maxMemoryCeiling()-used)/4, mebibyte)
	return max(b.bytesForKeys()/2, used+headroom+mebibyte-1) / mebibyte * mebibyte
}

// goMemoryLimit is Go's memory limit in bytes. It leaves a margin for what the runtime does not count, and stays
// above the keys, or the collector would run all the time.
func (b *memoryBudget) goMemoryLimit(used int64) int64 {
	margin := b.cap.Bytes / 8
	if b.cap.CountsMappings() {
		// The runtime never unmaps its heap. What it has released counts too, and a large object that fits into no gap
		// extends it.
		margin = b.cap.Bytes / 4
	}
	return max(b.cap.Bytes-margin, used+used/16+8*mebibyte)
}

// onStateLoaded follows the load of the state, and precedes the first client.
func (b *memoryBudget) onStateLoaded(keys *engine.Keyspace) {
	b.keys = keys
	keys.SetMemoryCap(b.bytesForKeys())
	b.applyDefaultMaxMemory()
	b.updateGoLimitAndWarn()
	if b.cgo && b.cap.CountsMappings() {
		// With glibc, each new thread maps a stack of 8 MiB and an arena of 64 MiB. The runtime starts threads as it
		// needs them, so no budget can allow for that.
		b.log.Warn("this build uses cgo, whose threads can exhaust a ulimit before --max-memory is reached: use a release, build with CGO_ENABLED=0, or cap the cgroup instead",
			b.logAttrs()...)
	}
}

// usesCgo reports whether the program was built with cgo. Releases are not.
func usesCgo() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "1"})
}

// applyDefaultMaxMemory sets the default limit, unless an operator has chosen one.
func (b *memoryBudget) applyDefaultMaxMemory() {
	limit := b.defaultMaxMemory(b.keys.UsedMemory())
	if !b.derive || b.keys.MaxMemory() != b.derived || limit <= b.derived {
		return
	}
	b.derived = limit
	b.keys.SetMaxMemory(limit)
	b.log.Info("--max-memory is derived from the memory cap", b.logAttrs()...)
}

// updateGoLimitAndWarn warns once of a limit or of data that the cap cannot hold.
func (b *memoryBudget) updateGoLimitAndWarn() {
	used, limit := b.keys.UsedMemory(), b.keys.MaxMemory()
	soft := b.goMemoryLimit(used + b.keys.ReceiptStats().Memory)
	if b.setSoft != nil && b.setSoft(-1) != soft { // a change stops all goroutines for a moment
		b.setSoft(soft)
	}
	chosen := !b.derive || limit != b.derived
	if limit != b.checked && chosen && (limit == 0 || limit > b.maxMemoryCeiling()) {
		b.log.Warn("--max-memory allows more than the memory cap holds, so the system may kill the server: lower it, leave it out, or raise the cap",
			append(b.logAttrs(), "fits", server.FormatSize(b.maxMemoryCeiling()/mebibyte*mebibyte))...)
	}
	b.checked = limit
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
		"max_memory", server.FormatSize(b.keys.MaxMemory()), "used_memory", b.keys.UsedMemory(),
		"cap", server.FormatSize(b.cap.Bytes / mebibyte * mebibyte), "cap_from", b.cap.Source,
	}
}

// watch reviews the budget until stop is closed. A Raft node has all its keys only when waitReady returns, so the
// limit is fitted again then.
func (b *memoryBudget) watch(waitReady func(context.Context) error, stop <-chan struct{}) {
	tick := time.NewTicker(memoryCheckInterval)
	defer tick.Stop()
	for ready := false; ; b.updateGoLimitAndWarn() {
		if !ready {
			ctx, cancel := context.WithTimeout(context.Background(), memoryCheckInterval)
			ready = waitReady(ctx) == nil
			cancel()
			b.applyDefaultMaxMemory()
		}
		select {
		case <-tick.C:
		case <-stop:
			return
		}
	}
}
