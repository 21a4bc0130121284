package persist

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/persist/internal/durable"
)

const (
	// logEvery is the shortest time between two log lines about failed flushes. The first failure is logged
	// at once.
	logEvery = 10 * time.Second
	// retryClose is the pause between attempts of the last flush.
	retryClose = 50 * time.Millisecond
	// closeGracePeriod is how much longer Close waits for a write that has already started. A busy machine can delay
	// even a write that fails at once, and its error says more than "time is up".
	closeGracePeriod = time.Second
	// maxDumpPause limits the pause after a part of a dump, so that a slow disk is not made slower.
	maxDumpPause = 20 * time.Millisecond
)

// Flusher writes changes to the state file, each interval and on request. One goroutine does all of it, from
// Start to Close.
type Flusher struct {
	st  *State
	ks  keyspace
	job *checkpointWriter // used by the goroutine only, except what is atomic

	grants grantCounts

	wake chan struct{}   // a flush was requested; holds one
	stop chan struct{}   // closed by Close
	done chan struct{}   // the goroutine has ended
	ctx  context.Context // of Close; written before stop is closed

	mu      sync.Mutex
	waiters []chan error // of Save; one flush answers all
	closed  bool
	info    store.SaveStatus
	err     error // of the last flush, for Close

	// Used by the goroutine only:
	failingSince time.Time // since when something fails; zero: all is well
	dumpFails    bool      // the last part of a dump failed, which a flush cannot repair
	writeFails   bool      // the last write failed: dumps wait
	logged       time.Time // when a failure was logged last
	reported     bool      // this failure was logged
}

// Start opens the file for writing, deletes what an interrupted write has left, and starts flushing. The
// State then belongs to the Flusher. After an error, the State must still be closed.
func (st *State) Start() (*Flusher, error) {
	if st.ks == nil {
		return nil, errors.New("persist: Start before a successful Load")
	}
	if ks, ok := st.ks.(engineKeyspace); ok && !ks.Tracks() {
		return nil, errors.New("persist: the keyspace does not track changes: make it with engine.Options.Track")
	}
	st.marker.recordStart(st, st.loss)
	// It is better to notice a read-only or full disk now than with the first decisions.
	if err := st.write(st.hdr, change{drop: true}); err != nil {
		return nil, fmt.Errorf("write to the state file: %w", stateFileError(st.path, err))
	}
	if ks, ok := st.ks.(engineKeyspace); ok {
		ks.TrackPatches()
	}
	f := &Flusher{
		st: st, ks: st.ks, job: newCheckpointWriter(st, st.ks),
		wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
		info: store.SaveStatus{Interval: st.o.Interval, LastSave: time.Unix(0, st.hdr.saved), Journal: st.o.Journal},
	}
	f.startJournal()
	f.publishStats()
	go f.run()
	return f, nil
}

func (f *Flusher) run() {
	defer close(f.done)
	defer f.shutdown()
	tick := f.st.o.tick
	if tick == nil {
		t := time.NewTicker(f.st.o.Interval)
		defer t.Stop()
		tick = t.C
	}
	check := f.st.o.check
	if check == nil && f.st.o.Journal {
		t := time.NewTicker(journalCheck)
		defer t.Stop()
		check = t.C
	}
	rest := time.NewTimer(0)
	defer rest.Stop()
	for {
		f.catchUpDump()
		if f.isStopping() { // a select might prefer flushes that are due
			f.finalFlush()
			return
		}
		// Between flushes a dump continues, one transaction at a time. After each it pauses for as long as
		// that took, because nobody waits for a dump and decisions need the processor. After a failure it
		// waits for a successful flush, so that it does not run in a tight loop when the disk fails.
		var dump <-chan time.Time
		if f.job.isDumping() && !f.writeFails {
			dump = rest.C
		}
		select {
		case <-f.stop: // the next round ends the loop
		case <-tick:
			_ = f.flush(durable.Pause)
		case <-f.wake:
			_ = f.flush(nil)
		case <-f.job.journal.due:
			_ = f.flush(nil)
		case <-check:
			// The journal is of no use without the state file, and grows until a flush succeeds.
			if f.checkJournal() || f.writeFails || f.st.checkNotReplaced() != nil {
				_ = f.flush(durable.Pause)
			}
		case <-dump:
			begin := time.Now()
			f.writeDumpBatch()
			rest.Reset(min(time.Since(begin), maxDumpPause))
		}
	}
}

// isStopping reports whether Close was called.
func (f *Flusher) isStopping() bool {
	select {
	case <-f.stop:
		return true
	default:
		return false
	}
}

// flush writes all changes so far and answers everybody who waits for it. pace, if not nil, is called after
// each chunk.
func (f *Flusher) flush(pace func(worked time.Duration)) error {
	f.mu.Lock()
	waiters := f.waiters
	f.waiters = nil
	f.info.Saving = true
	f.mu.Unlock()

	grants := f.grants.noted.Load()
	err := f.checkpoint(pace)
	if err != nil {
		f.recordFailure(err)
	} else {
		f.grants.flushed.Store(grants)
		f.recordSuccess()
	}
	f.publishStats()
	for _, w := range waiters {
		w <- err
	}
	f.job.freeMemory()
	return err
}

// finalFlush is the flush of a clean stop. It is repeated until it succeeds or the time of Close is over.
func (f *Flusher) finalFlush() {
	f.job.journal.wanted = false
	for f.flush(nil) != nil {
		select {
		case <-f.ctx.Done():
			return
		case <-time.After(retryClose):
		}
	}
}

// shutdown unlocks the folder and leaves the result for Close.
func (f *Flusher) shutdown() {
	kept := f.job.journal.checkReplayable() == nil
	f.job.journal.close()
	f.st.marker.setJournaled(func() bool { return kept })
	f.st.marker.recordStop(f.st, f.err == nil)
	err := f.st.Close()
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.err == nil:
	case kept:
		f.err = fmt.Errorf("the changes since %s are only in the journal, which the next start replays: the state file %s could not be written: %w", f.info.LastSave.Format(time.RFC3339), f.st.path, f.err)
	case errors.Is(f.err, errRemoved):
		f.err = fmt.Errorf("the state is lost: the state file %s could not be written anew: %w", f.st.path, f.err)
	default:
		f.err = fmt.Errorf("the changes since %s are lost: the state file %s could not be written: %w", f.info.LastSave.Format(time.RFC3339), f.st.path, f.err)
	}
	f.err = errors.Join(f.err, err)
}

// Save writes everything decided before the call. It returns when that is on disk, or with the error of the
// attempt.
func (f *Flusher) Save() error {
	w := make(chan error, 1)
	if err := f.requestFlush(w); err != nil {
		return err
	}
	return <-w
}

// BackgroundSave starts a Save and returns. Info shows the result.
func (f *Flusher) BackgroundSave() error { return f.requestFlush() }

// requestFlush requests a flush, which answers the waiters.
func (f *Flusher) requestFlush(waiters ...chan error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return ErrClosed
	}
	f.waiters = append(f.waiters, waiters...)
	select {
	case f.wake <- struct{}{}:
	default: // a requested flush has not started yet: it will do
	}
	return nil
}

// Close flushes for the last time, closes the file and unlocks the folder. Decisions after the last cut are
// lost, so they must have stopped. If the file cannot be written, the flush is repeated until ctx ends, and
// the error says what is lost. Later calls return the same.
func (f *Flusher) Close(ctx context.Context) error {
	f.mu.Lock()
	if !f.closed {
		f.closed, f.ctx = true, ctx
		close(f.stop)
	}
	f.mu.Unlock()
	select {
	case <-f.done:
	case <-ctx.Done():
		// The goroutine ends when the write that hangs returns, which may be soon.
		select {
		case <-f.done:
		case <-time.After(closeGracePeriod):
			return fmt.Errorf("the last changes may be lost: the state file %s is still being written: %w", f.st.path, ctx.Err())
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}
