package dispatch

import "github.com/stint-dev/stint/engine/store"

// An event loop must not block on a commit, so it does not call Ask. It calls Submit, and later Await when the
// store is done. Ask also ends by calling Await, so both paths handle failures identically.

// CanSubmit reports whether Submit is possible now.
func (a *Asker) CanSubmit() bool { return a.Enqueue != nil && (a.Sharded == nil || !a.Sharded()) }

// Submit passes the batch to Enqueue and returns without waiting. The checks argument must be true if the batch may
// contain CHECK commands. The callback answered runs once when the store is done with the batch, on any goroutine
// and possibly before Submit returns. It must not block. The caller must call Await afterwards.
func (a *Asker) Submit(b *Batch, checks bool, answered func()) {
	if checks {
		a.rewriteChecks(b)
	}
	b.answered = answered
	a.recordSendTime(b)
	if (dispatcher{a, b}).prepareBatch("") {
		b.waiting = !a.Enqueue(&b.Batch)
	}
	if !b.waiting {
		answered()
	}
}

// Concluded reports whether Await will return without blocking, with a decision for each of n requests. Otherwise
// Await may have to retry requests, or decide the limits of a CHECK one by one. Call Concluded only after the store
// is done with the batch.
func (b *Batch) Concluded(n int) bool {
	if b.Outcome != store.Decided || b.Why != "" || len(b.Requests) < n {
		return false
	}
	return b.checks == nil || !MayHaveError(b.Out[b.start:])
}
