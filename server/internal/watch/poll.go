package watch

import (
	"context"
	"fmt"
	"time"
)

// A change is loaded at most interval + settle after the last write.
const (
	pollInterval     = 500 * time.Millisecond
	settleTime       = time.Second      // the content must stay the same for so long
	maxUnsettledTime = 30 * time.Second // a file that does not settle for so long is failing

	minRetryDelay = time.Second // the wait doubles with each failure
	maxRetryDelay = 10 * time.Second
)

// pollState is what the watcher knows about a File.
type pollState struct {
	watched bool // constant

	seen            snapshot  // at the last look
	since           time.Time // when seen got its content
	unsettled       time.Time // when the content began to change; zero: it has settled
	reloadRequested bool      // a reload of seen was requested, so it is complete

	good  snapshot // at the last success
	tried snapshot // at the last attempt
	stale bool     // a writer came during that attempt, which may thus have read anything

	retryAt time.Time
	backoff time.Duration
}

// Watch reloads the file whenever its content has changed and settled, and retries a failed reload, until ctx ends.
// Each File needs its own goroutine, so that a reload that waits holds up no other.
// It returns at once for a File that is not watched.
func (f *File) Watch(ctx context.Context) {
	if !f.watched {
		return
	}
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for ctx.Err() == nil && f.lock(ctx) == nil {
		f.poll(ctx)
		f.unlock()
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

func (f *File) poll(ctx context.Context) {
	f.refreshSnapshot()
	now := time.Now()
	if now.Sub(f.since) < settleTime-pollInterval/2 { // the margin is for jitter: files that change together load together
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
	case now.Before(f.retryAt) && f.seen.sameInodesAndModTimes(f.tried): // a rename vouches for content that was refused
		return
	default:
		a.Retry = true
	}
	if err := f.seen.checkSafeToLoad(f.good, f.reloadRequested); err != nil {
		f.rejectChange(ctx, a, err)
	} else {
		_ = f.attemptLoad(ctx, a, f.Load)
	}
}

// rejectChange is an attempt that fails before Load.
func (f *File) rejectChange(ctx context.Context, a Attempt, reason error) {
	_ = f.attemptLoad(ctx, a, func(context.Context, Attempt) error {
		a.Failed("a changed file is not reloaded, its previous content stays in use", f.log, reason, "option", f.Option)
		return reason
	})
}

// refreshSnapshot updates seen.
func (f *File) refreshSnapshot() {
	now := takeSnapshot(f.Paths(), f.seen)
	if !now.sameContent(f.seen) {
		f.since, f.reloadRequested = time.Now(), false
		if f.unsettled.IsZero() {
			f.unsettled = f.since
		}
	}
	f.seen = now
}

// isUnchangedOnDisk reports whether nothing has been written since the last look.
func (f *File) isUnchangedOnDisk() bool {
	now := takeSnapshot(f.Paths(), nil)
	return now.sameContent(f.seen) && now.sameInodesAndModTimes(f.seen)
}

// recordAttempt notes an attempt to load seen.
func (f *File) recordAttempt(a Attempt, err error) {
	f.tried, f.stale = f.seen, !f.isUnchangedOnDisk()
	if err == nil {
		f.good = f.seen
	}
	if !a.Retry {
		f.backoff = 0
	}
	f.backoff = min(max(2*f.backoff, minRetryDelay), maxRetryDelay)
	f.retryAt = time.Now().Add(f.backoff)
}
