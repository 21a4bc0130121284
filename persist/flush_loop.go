package persist

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/grid"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/persist/internal/durable"
)

const (
	// logEvery is the shortest time between two log lines about failed flushes. The first failure is logged
	// at once.
	logEvery = 10 * time.Second
	// retryClose is the pause between retries of the final flush during Close.
	retryClose = 50 * time.Millisecond
	// closeGracePeriod is how long Close keeps waiting for a write in progress after its context is done. A busy
	// machine can delay even a write that fails immediately, and the write's error is more useful than a timeout.
	closeGracePeriod = time.Second
	// maxDumpPause limits the pause between two batches of a compaction, so that a slow disk is not made slower.
	maxDumpPause = 20 * time.Millisecond
)

// Flusher writes changes to the state file, each interval and on request. One goroutine does all the writing, from
// Start to Close.
type Flusher struct {
	st  *State
	ks  keyspace
	job *checkpointWriter // owned by the flush goroutine, except for its atomic fields

	wake chan struct{}   // signals a requested flush; capacity 1
	stop chan struct{}   // closed by Close
	done chan struct{}   // closed when the flush goroutine exits
	ctx  context.Context // the context passed to Close; set before stop is closed

	mu      sync.Mutex
	waiters []func(error) // pending calls of Save and AfterSync, which share one flush (group commit)
	closed  bool
	info    store.SaveStatus
	err     error // result of the last flush, returned by Close

	// Owned by the flush goroutine:
	failingSince time.Time // start of the current run of failures; zero if healthy
	dumpFails    bool      // the last compaction write failed; cleared when one succeeds, or when nothing is left to dump
	writeFails   bool      // the last write failed, so compaction is paused
	logged       time.Time // when a failure was logged last
	reported     bool      // the current failure has been logged
}

// Start opens the file for writing, deletes the leftovers of an interrupted write, and starts flushing. The State
// then belongs to the Flusher. After an error, the State must still be closed.
func (st *State) Start() (*Flusher, error) {
	if st.ks == nil {
		return nil, errors.New("persist: Start before a successful Load")
	}
	if ks, ok := st.ks.(engineKeyspace); ok && !ks.Tracks() {
		return nil, errors.New("persist: the keyspace does not track changes: make it with engine.Options.Track")
	}
	st.marker.recordStart(st, st.loss)
	// Write now, to detect a read-only or full disk before serving requests.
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
	st.marker.confirmStart(st)
	f.publishStats()
	if st.o.Journal {
		f.job.journal.syncer.start(f.recordOverdueSync)
	}
	go f.run()
	return f, nil
}

func (f *Flusher) run() {
	defer close(f.done)
	defer f.shutdown()
	tick := f.st.o.tick
	if tick == nil {
		t := time.NewTicker(f.st.o.Interval) // off the grid, so that servers that share a disk do not all flush at once
		defer t.Stop()
		tick = t.C
	}
	check := f.nextJournalCheck()
	rest := time.NewTimer(0)
	defer rest.Stop()
	for {
		f.catchUpDump()
		if f.isStopping() { // checked first, because the select below might keep choosing due flushes
			f.finalFlush()
			return
		}
		// A compaction continues between flushes, one transaction at a time. Each transaction is followed by an
		// equally long pause, up to maxDumpPause, which leaves the CPU to requests. After a failure, compaction
		// waits for a successful flush, so that it does not spin on a failing disk.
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
			check = f.nextJournalCheck()
			// After a failure, flush without waiting for the interval. The journal is useless without the state
			// file, and grows until a flush succeeds.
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

// nextJournalCheck returns a channel that fires when the journal is due for a check, or nil if there is no journal.
func (f *Flusher) nextJournalCheck() <-chan time.Time {
	if f.st.o.check != nil || !f.st.o.Journal {
		return f.st.o.check
	}
	return time.After(grid.Until(time.Now(), journalCheck))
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

// flush writes all changes so far, and sends the result to all pending Save calls (group commit). pace, if not nil,
// is called between chunks.
func (f *Flusher) flush(pace func(worked time.Duration)) error {
	f.mu.Lock()
	waiters := f.waiters
	f.waiters = nil
	f.info.Saving = true
	f.mu.Unlock()

	err := f.checkpoint(pace)
	if err != nil {
		f.recordFailure(err)
	} else {
		f.recordSuccess()
	}
	f.publishStats()
	for _, done := range waiters {
		done(err)
	}
	f.job.freeMemory()
	return err
}

// finalFlush flushes during a clean shutdown. It retries until it succeeds or the context of Close is done.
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

// shutdown closes the files, unlocks the directory, and stores the result for Close in f.err.
func (f *Flusher) shutdown() {
	f.job.journal.syncer.close()
	kept := f.job.journal.checkReplayable() == nil
	f.job.journal.close()
	f.st.marker.setJournaled(f.st, func() bool { return kept })
	f.st.marker.recordStop(f.st, f.err == nil)
	err := f.st.Close()
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.err == nil:
	case kept:
		f.err = fmt.Errorf("the changes since %s are only in the journal, which the next start replays: the state file %s could not be written: %w", f.info.LastSave.Format(time.RFC3339), f.st.path, f.err)
	case errors.Is(f.err, errRemoved):
		f.err = fmt.Errorf("the state is lost: the state file %s could not be recreated: %w", f.st.path, f.err)
	default:
		f.err = fmt.Errorf("the changes since %s are lost: the state file %s could not be written: %w", f.info.LastSave.Format(time.RFC3339), f.st.path, f.err)
	}
	f.err = errors.Join(f.err, err)
}

// Save flushes all changes made before the call, and returns once they are fsynced or the flush has failed.
// Concurrent calls share one flush (group commit).
func (f *Flusher) Save() error {
	w := make(chan error, 1)
	if err := f.requestFlush(func(err error) { w <- err }); err != nil {
		return err
	}
	return <-w
}

// BackgroundSave starts a Save and returns. Info shows the result.
func (f *Flusher) BackgroundSave() error { return f.requestFlush() }

// requestFlush wakes the flush goroutine. The result of the next flush is passed to waiters.
func (f *Flusher) requestFlush(waiters ...func(error)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return ErrClosed
	}
	f.waiters = append(f.waiters, waiters...)
	notify(f.wake) // a flush that is already pending covers this request too
	return nil
}

// Close flushes for the last time, closes the file and unlocks the directory. The caller must stop all decisions
// first, because changes after the final checkpoint are lost. A failed flush is retried until ctx is done, and the
// error then says which changes are lost. Close may be called more than once.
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
		// The goroutine exits as soon as its current write returns, so wait a little longer.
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
