package raftlog

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"syscall"

	bolt "go.etcd.io/bbolt"

	"github.com/stint-dev/stint/persist/internal/boltdb"
)

func (l *Log) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failed
}

func (l *Log) closeStore() (err error) {
	if l.failure() != nil {
		boltdb.Abandon(l.store.Close, l.file)
		return nil // the failed write has already returned the error
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer boltdb.RecoverPanic(&err)
	return l.store.Close()
}

// runRecoveringPanics calls f, which uses bbolt, and turns a panic or a fault in the memory map into an error.
// After an unexpected panic all later calls fail, because bbolt may still hold a lock.
func (l *Log) runRecoveringPanics(f func() error) (err error) {
	l.mu.Lock()
	broken := l.broken
	l.mu.Unlock()
	if broken != nil {
		return broken
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		p := recover()
		if commit, ok := p.(failedCommit); ok {
			err = commit.err
		} else if p != nil {
			err = fmt.Errorf("bbolt panicked: %v", p)
			l.mu.Lock()
			defer l.mu.Unlock()
			l.broken = err
			if l.failed == nil {
				l.failed = err
			}
		}
	}()
	return f()
}

// runWrite runs the write f, unless an earlier write has failed. Failures are permanent, because the OS may have
// dropped the dirty pages, and the next fsync would still succeed.
func (l *Log) runWrite(f func() error) error {
	err := l.failure()
	if err != nil {
		return err
	}
	if err = wrapENOSPC(l.commit(func() error { return l.runRecoveringPanics(f) })); err != nil {
		l.mu.Lock()
		if l.failed == nil {
			l.failed = err
		}
		l.mu.Unlock()
	}
	return err
}

// wrapENOSPC makes the error of a full disk wrap syscall.ENOSPC, because bbolt sometimes keeps only the text.
func wrapENOSPC(err error) error {
	if err == nil || errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), syscall.ENOSPC.Error()) {
		return err
	}
	return noSpaceError{err}
}

type noSpaceError struct{ error }

func (e noSpaceError) Unwrap() []error { return []error{e.error, syscall.ENOSPC} }

// boltLogger logs a failed write immediately, and aborts the commit by panicking. raft-boltdb then rolls back in
// memory, and Log.runRecoveringPanics returns the error. If the commit was inside raftboltdb.New, the file is
// closed but stays mapped.
//
// Without the panic, bbolt would scan the whole file for free pages on a separate goroutine, where a broken disk
// would crash the process. A Log never writes after a failure, so it does not need that scan. The logger is bbolt's
// only hook before the scan.
type boltLogger struct {
	bolt.Logger // provides the other methods
	log         *slog.Logger
	path        string
}

// failedCommit is the panic value with which boltLogger aborts a commit.
type failedCommit struct{ err error }

func (l boltLogger) Error(v ...any) {
	l.log.Error("the Raft log could not be written", "error", fmt.Sprint(v...), "file", l.path)
}

func (l boltLogger) Errorf(format string, v ...any) {
	l.Error(fmt.Errorf(format, v...))
	for _, step := range []string{"spilling data", "growing db size", "writing data", "writeMeta"} {
		if strings.HasPrefix(format, step) && len(v) > 0 {
			if err, ok := v[len(v)-1].(error); ok {
				panic(failedCommit{err})
			}
		}
	}
}
