package watch

import (
	"context"
	"fmt"
	"time"

	"github.com/stint-dev/stint/engine/grid"
)

// A change is loaded at most pollInterval + settleTime after the last write.
const (
	pollInterval     = 500 * time.Millisecond
	settleTime       = time.Second      // how long the content must stay unchanged before it is loaded
	maxUnsettledTime = 30 * time.Second // a file that keeps changing for this long is reported as failing

	minRetryDelay = time.Second // the wait doubles with each failure
	maxRetryDelay = 10 * time.Second
)

// pollState is what one File has held, and the watcher's state for it.
type pollState struct {
	watched bool // never changes after New

	seen      snapshot  // the most recent snapshot
	since     time.Time // when the current content was first observed
	unsettled time.Time // when the content began to change; zero: it has settled

	tried snapshot // the snapshot of the last load attempt
	stale bool     // a write raced with the last attempt, so the content that it read is unknown

	retryAt time.Time
	backoff time.Duration
}

// Watch reloads the file whenever its content has changed and settled, and retries a failed reload, until ctx ends.
// Each File needs its own goroutine, so that a blocked reload does not delay other files. Watch returns at once for
// a File that is not watched.
func (f *File) Watch(ctx context.Context) {
	if !f.watched {
		return
	}
	for ctx.Err() == nil && f.lock(ctx) == nil {
		f.poll(ctx)
		f.unlock()
		select {
		case <-time.After(grid.Until(time.Now(), pollInterval)):
		case <-ctx.Done():
		}
	}
}

func (f *File) poll(ctx context.Context) {
	f.refreshSnapshot()
	now := time.Now()
	if now.Sub(f.since) < settleTime-pollInterval/2 { // the margin absorbs timer jitter, so that files that change together load together
		if now.Sub(f.unsettled) >= maxUnsettledTime && f.Err() == nil {
			f.rejectChange(ctx, Attempt{Trigger: Change}, fmt.Errorf("%s keeps changing: it is loaded once it stays the same for %v", f.Path, settleTime))
			f.stale = true
		}
		return
	}
	f.unsettled = time.Time{}

	a := Attempt{Trigger: Change, unchanged: f.isUnchangedOnDisk}
	switch {
	case f.stale || !f.seen.sameContent(f.tried):
	case f.Err() == nil:
		return
	case now.Before(f.retryAt):
		return
	default:
		a.Retry = true
	}
	if err := f.seen.checkRegular(); err != nil {
		f.rejectChange(ctx, a, err)
	} else {
		_ = f.attemptLoad(ctx, a, f.Load)
	}
}

// rejectChange records and logs a failed attempt without calling Load.
func (f *File) rejectChange(ctx context.Context, a Attempt, reason error) {
	_ = f.attemptLoad(ctx, a, func(context.Context, Attempt) error {
		a.Failed("a changed file is not reloaded, its previous content stays in use", f.log, reason, "option", f.Option)
		return reason
	})
}

// refreshSnapshot rereads the files into f.seen, and restarts the settle timer if their content has changed.
func (f *File) refreshSnapshot() {
	now := takeSnapshot(f.Paths())
	if !now.sameContent(f.seen) {
		f.since = time.Now()
		if f.unsettled.IsZero() {
			f.unsettled = f.since
		}
	}
	f.seen = now
}

// isUnchangedOnDisk reports whether the files have not been written since f.seen was taken.
func (f *File) isUnchangedOnDisk() bool {
	now := takeSnapshot(f.Paths())
	return now.sameContent(f.seen) && now.sameInodesAndModTimes(f.seen)
}

// recordAttempt records that f.seen has been tried, and computes the retry backoff.
func (f *File) recordAttempt(a Attempt) {
	f.tried, f.stale = f.seen, !f.isUnchangedOnDisk()
	if !a.Retry {
		f.backoff = 0
	}
	f.backoff = min(max(2*f.backoff, minRetryDelay), maxRetryDelay)
	f.retryAt = time.Now().Add(f.backoff)
}
