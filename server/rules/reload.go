package rules

import (
	"log/slog"
	"sync/atomic"
	"time"
)

// Live is a file or a folder of rules that a running server can read again.
type Live[T any] struct {
	path string
	log  *slog.Logger
	from func(path string) (T, *file, error)

	last    atomic.Pointer[reading[T]] // the last one without a mistake
	failing atomic.Bool                // the last reading had a mistake
}

type reading[T any] struct {
	rules T
	file  *file
	at    time.Time

	counters counters
	logged   atomic.Pointer[[]Warning] // by LogPolicyWarnings
}

// OpenRequests reads the file of --rules for the first time.
func OpenRequests(path string, log *slog.Logger) (*Live[[]Request], error) {
	return live(path, log, loadRequests)
}

// OpenEnvoy reads the files of --envoy-rules for the first time.
func OpenEnvoy(path string, log *slog.Logger) (*Live[*Envoy], error) {
	return live(path, log, loadEnvoy)
}

func live[T any](path string, log *slog.Logger, from func(string) (T, *file, error)) (*Live[T], error) {
	l := &Live[T]{path: path, log: log, from: from}
	return l, l.read()
}

func (l *Live[T]) read() error {
	rules, f, err := l.from(l.path)
	if l.failing.Store(err != nil); err != nil {
		return err
	}
	var old counters
	if last := l.last.Load(); last != nil {
		old = last.counters
	}
	l.last.Store(&reading[T]{rules: rules, file: f, at: time.Now(), counters: old.carry(f.origins)})
	logWarnings(l.log, f.warnings)
	return nil
}

// Rules returns the rules in use.
func (l *Live[T]) Rules() T { return l.last.Load().rules }

// State returns when the rules were last read without a mistake, and whether the last reading had one.
func (l *Live[T]) State() (read time.Time, failing bool) { return l.last.Load().at, l.failing.Load() }

// Reload reads the rules again for a SIGHUP. If there is a mistake, the old rules stay in use.
func (l *Live[T]) Reload() { _ = l.TryReload() }

// TryReload is Reload, and also returns the error that it logs.
func (l *Live[T]) TryReload() error {
	if err := l.read(); err != nil {
		l.log.Error("SIGHUP: the rules are not taken over, the ones from before stay in use", "error", err)
		return err
	}
	l.log.Info("SIGHUP: the rules are read again and count", "path", l.path)
	return nil
}

// Warnings returns the warnings about the rules in use.
func (l *Live[T]) Warnings() []Warning { return l.last.Load().file.warnings }

// Origins lists the rules in use.
func (l *Live[T]) Origins() []*Origin { return l.last.Load().file.origins }
