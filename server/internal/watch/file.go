// Package watch reloads the files of a running server, on request or when they change, and remembers the result.
//
// It polls and compares content. inotify and its relatives differ by platform, miss changes on network file systems,
// and need a watch on every directory of a chain of symlinks. A poll opens the path as a reload would, so an edit in
// place, a rename and Kubernetes's swap of ..data are all the same case, and timestamps do not matter.
package watch

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"
)

// Source describes the file that a server option names, or several files that are only valid together.
type Source struct {
	Option string          // the flag, without dashes
	Path   string          // the flag's value
	Paths  func() []string // the files that Load would read now; nil: Path alone

	// Load reads the files and applies them, or changes nothing on error. It logs the outcome. Calls never overlap.
	Load func(context.Context, Attempt) error
}

// Result is the outcome of a reload.
type Result struct {
	Trigger      Trigger
	Option, Path string
	Err          error
}

// File is a Source in a running server. Its methods are safe for concurrent use, except for Opened and Rejected.
type File struct {
	Source
	log    *slog.Logger
	report func(context.Context, Result)

	loaded  atomic.Int64 // Unix ns of the last success
	failure atomic.Pointer[error]

	busy chan struct{} // a mutex that supports cancellation while waiting; guards pollState
	pollState
}

// New returns a File, and must be called before the file is first read. It records the content, so that no change
// after that first read is missed. report is called with the result of every reload except failed retries.
func New(s Source, watched bool, log *slog.Logger, report func(context.Context, Result)) *File {
	if s.Paths == nil {
		s.Paths = func() []string { return []string{s.Path} }
	}
	f := &File{Source: s, log: log, report: report, busy: make(chan struct{}, 1)}
	f.loaded.Store(time.Now().UnixNano())
	f.failure.Store(new(error))
	first := takeSnapshot(s.Paths())
	f.pollState = pollState{seen: first, tried: first}
	if !watched {
		return f
	}
	for _, e := range first {
		if e.err == errNotRegular { // such as /dev/stdin: it can be read only once
			log.Warn("an option's files are not watched for changes, because one of them is not a regular file", "option", s.Option, "file", e.path)
			return f
		}
	}
	f.watched = true
	return f
}

// Opened must be called after the first read, before any other method. If the file has been written since New, the
// watcher will load it again, because the first read may have seen either version.
func (f *File) Opened() { f.stale = f.watched && !f.isUnchangedOnDisk() }

// Rejected must be called after Opened if the first read failed and the server starts anyway.
func (f *File) Rejected(err error) { f.failure.Store(&err) }

// Changing reports whether a watched file's content has changed since the last load attempt. It first waits for any
// reload that is under way.
func (f *File) Changing(ctx context.Context) bool {
	if !f.watched || f.lock(ctx) != nil {
		return false
	}
	defer f.unlock()
	return !takeSnapshot(f.Paths()).sameContent(f.tried)
}

// Err returns the error of the last reload, or nil.
func (f *File) Err() error { return *f.failure.Load() }

// State returns the time of the last successful load, and whether a later one has failed.
func (f *File) State() (loaded time.Time, failing bool) {
	return time.Unix(0, f.loaded.Load()), f.Err() != nil
}

// Reload loads the file on request, changed or not. It waits for a reload of the same file that is under way.
func (f *File) Reload(ctx context.Context, trigger Trigger) error {
	if err := f.lock(ctx); err != nil {
		return err
	}
	defer f.unlock()
	f.refreshSnapshot()
	return f.attemptLoad(ctx, Attempt{Trigger: trigger, unchanged: f.isUnchangedOnDisk}, f.Load)
}

// attemptLoad calls load, and records and reports the result. Every reload goes through it. The caller holds the
// lock.
func (f *File) attemptLoad(ctx context.Context, a Attempt, load func(context.Context, Attempt) error) error {
	err := load(ctx, a)
	if a.isAbandoned(err) {
		return err
	}
	f.recordAttempt(a)
	if err == nil {
		f.loaded.Store(time.Now().UnixNano())
	}
	f.failure.Store(&err)
	if err == nil || !a.Retry {
		f.report(ctx, Result{a.Trigger, f.Option, f.Path, err})
	}
	return err
}

// lock acquires the reload lock, or fails when ctx ends. A free lock is acquired even if ctx has already ended.
func (f *File) lock(ctx context.Context) error {
	select {
	case f.busy <- struct{}{}:
		return nil
	default:
	}
	select {
	case f.busy <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("another reload of %s is still under way: %w", f.Path, ctx.Err())
	}
}

func (f *File) unlock() { <-f.busy }
