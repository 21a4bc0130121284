package table

import "sync/atomic"

// Budget accounts for the memory of all tables of a keyspace, in bytes. It is safe for concurrent use.
type Budget struct {
	used atomic.Int64
	max  atomic.Int64
	base atomic.Int64 // the usage from which headroom is measured, if it exceeds max; see Rebase
}

// NewBudget makes a budget of max bytes; 0 means no limit.
func NewBudget(max int64) *Budget {
	b := new(Budget)
	b.max.Store(max)
	return b
}

// SetMax changes the limit. Memory that is reserved stays reserved, even above it.
func (b *Budget) SetMax(max int64) {
	if b.max.Swap(max) != max {
		b.Rebase()
	}
}

// Rebase records the current usage as the baseline for headroom. If the baseline exceeds the limit, Budget.Above
// adds headroom on top of the baseline. Without this, lowering the limit could leave no headroom at all.
func (b *Budget) Rebase() { b.base.Store(b.used.Load()) }

// shiftHeadroomBase adds n bytes to the baseline for headroom (see Rebase). It does nothing unless usage exceeds
// the limit.
func (b *Budget) shiftHeadroomBase(n int64) {
	for maxBytes := b.max.Load(); maxBytes > 0 && b.used.Load() > maxBytes; {
		if base := b.base.Load(); b.base.CompareAndSwap(base, max(base, maxBytes)+n) {
			return
		}
	}
}

// Settle lowers the baseline for headroom (see Rebase) to the current usage, if the usage has fallen below it.
func (b *Budget) Settle() {
	if base, used := b.base.Load(), b.used.Load(); used < base {
		b.base.CompareAndSwap(base, used)
	}
}

// minHeadroomStep is the minimum size of a headroom step in bytes. It is enough for a new table and its first pages
// in each of 64 stripes.
const minHeadroomStep = 512 << 10

// Above returns by how many bytes usage may exceed the limit, given a number of headroom steps. A step is 1/16 of
// the limit, but at least minHeadroomStep. Steps are counted from the limit or from the baseline set by Rebase,
// whichever is higher.
func (b *Budget) Above(steps int64) int64 {
	maxBytes := b.max.Load()
	return max(0, b.base.Load()-maxBytes) + steps*max(maxBytes/16, minHeadroomStep)
}

// Fits reports whether n more bytes fit within the limit plus headroom. 0 bytes always fit.
func (b *Budget) Fits(n, headroom int64) bool {
	maxBytes := b.max.Load()
	return n == 0 || maxBytes == 0 || n-headroom <= maxBytes-b.used.Load()
}

// Max is the limit in bytes, or 0.
func (b *Budget) Max() int64 { return b.max.Load() }

// Used is how many bytes are reserved.
func (b *Budget) Used() int64 { return b.used.Load() }

// reserve takes n bytes. If that would exceed the limit by more than headroom, it takes none and returns false. Taking 0
// always succeeds.
func (b *Budget) reserve(n, headroom int64) bool {
	if n == 0 {
		return true
	}
	// Check before adding, so that a large request that fails does not get in the way of a smaller one.
	for {
		used, max := b.used.Load(), b.max.Load()
		if max > 0 && n-headroom > max-used {
			return false
		}
		if b.used.CompareAndSwap(used, used+n) {
			return true
		}
	}
}

// Force reserves n bytes, even if that exceeds the limit.
func (b *Budget) Force(n int64) { b.used.Add(n) }

// Release returns n bytes to the budget.
func (b *Budget) Release(n int64) { b.used.Add(-n) }

// memAccount tracks one table's use of a Budget, so that closing the table can release all its memory at once. It
// is not safe for concurrent use.
type memAccount struct {
	budget        *Budget
	bytes         int64
	shortfall     int64 // bytes missing at the last failed reservation
	headroom      int64 // bytes by which reservations may exceed the limit
	force         bool  // the limit does not apply
	sparesReserve bool  // see Options.SparesReserve
	closed        bool  // all memory was released, and accounting has stopped
}

// tryReserve reserves n bytes if the budget has them.
func (a *memAccount) tryReserve(n int) bool {
	if a.force || a.closed {
		a.forceReserve(n)
		return true
	}
	if !a.budget.reserve(int64(n), a.headroom) {
		// The shortfall is clamped to at least 1, because other tables may have released memory in the meantime.
		a.shortfall = max(1, int64(n)-a.headroom-(a.budget.Max()-a.budget.Used()))
		return false
	}
	a.bytes += int64(n)
	return true
}

// forceReserve reserves n bytes, even above the limit.
func (a *memAccount) forceReserve(n int) {
	if a.closed || n == 0 { // n is 0 for every record without an object; avoid writing the budget's contended cache line
		return
	}
	a.budget.Force(int64(n))
	if a.sparesReserve {
		a.budget.shiftHeadroomBase(int64(n))
	}
	a.bytes += int64(n)
}

// release returns n bytes to the budget.
func (a *memAccount) release(n int) {
	if a.closed {
		return
	}
	if a.sparesReserve {
		a.budget.shiftHeadroomBase(-int64(n))
	}
	a.budget.Release(int64(n))
	a.bytes -= int64(n)
}

func (a *memAccount) close() {
	a.release(int(a.bytes))
	a.closed = true
}
