package ask

import (
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/checkerr"
)

// An event loop cannot wait for a commit. It splits Ask in two: Submit, and Await after the store has answered. Await is
// the second half of Ask itself, so a failure has the same consequences on either path.

// CanSubmit reports whether Submit is possible now.
func (a *Asker) CanSubmit() bool { return a.Enqueue != nil && (a.Sharded == nil || !a.Sharded()) }

// Submit passes the batch to Enqueue and returns without waiting. checks says that it may have CHECK commands. answered is
// called once, on any goroutine and perhaps before Submit returns, when the store is done with the batch. It must not
// wait. Await must follow.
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

// Concluded reports whether Await will return at once, with a decision for each of n requests. Otherwise it may send
// requests again, or ask for the limits of a CHECK one by one. Call it only after the store has answered.
func (b *Batch) Concluded(n int) bool {
	if b.Outcome != store.Decided || b.Why != "" || len(b.Requests) < n {
		return false
	}
	return b.checks == nil || !checkerr.MayHave(b.Out[b.start:])
}
