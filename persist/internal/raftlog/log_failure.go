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

// runRecoveringPanics calls f, which uses bbolt. If the disk fails under bbolt's memory map, this returns an error and the
// process goes on. Nothing is read after that, because bbolt may hold a lock forever.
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
			err = fmt.Errorf("bbolt broke down: %v", p)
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

// runWrite calls f, which writes, unless an earlier write has failed. After a failure, the system may have
// dropped the data, and the next sync would still succeed.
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

// boltLogger logs a failed write at once. After one, bbolt searches for free pages in the whole file, in its
// own goroutine. A broken disk would end the process there. A Log writes nothing after a failure and needs
// no free pages, so the logger, which is bbolt's only hook before that search, leaves the commit by a panic.
// raft-boltdb then rolls back in memory, and Log.look returns the error. If the commit was that of
// raftboltdb.New, the file is closed but stays mapped.
type boltLogger struct {
	bolt.Logger // everything else
	log         *slog.Logger
	path        string
}

// failedCommit is the value of that panic.
type failedCommit struct{ err error }

func (l boltLogger) Error(v ...any) {
	l.log.Error("the log of Raft could not be written", "error", fmt.Sprint(v...), "file", l.path)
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
