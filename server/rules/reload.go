package rules

import (
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
)

// Live is the rules of one kind in a running server: those of the revision in force, or else those of its own file or
// folder, which it can read again.
type Live[T any] struct {
	kind         revision.Kind
	path         string // "": it has no file
	log          *slog.Logger
	extractRules func(*Parsed) T // also of nil
	view         *revision.View  // nil: only the file counts
	// unknownReason says why view may lack rules that exist, or ""; nil: it never does.
	unknownReason func() string

	last    atomic.Pointer[loadedFile] // the last one without a mistake, or nil
	failing atomic.Bool                // the last reading had a mistake

	used     atomic.Pointer[activeRules[T]]
	choosing sync.Mutex
	parsing  atomic.Bool                    // its holder parses a stored document
	offered  atomic.Pointer[Parsed]         // see Catalog.Offer
	logged   atomic.Pointer[loggedWarnings] // by LogPolicyWarnings
}

type loadedFile struct {
	*Parsed
	at time.Time
}

// OpenRequests reads the file of --rules for the first time. Without a path, or after an error, the Live has no rules of
// its own.
func OpenRequests(path string, log *slog.Logger) (*Live[[]Request], error) {
	return newLive(revision.Rules, path, log, func(p *Parsed) []Request {
		if p == nil {
			return nil
		}
		return p.Requests
	})
}

// OpenEnvoy is OpenRequests for the files of --envoy-rules.
func OpenEnvoy(path string, log *slog.Logger) (*Live[*Envoy], error) {
	return newLive(revision.EnvoyRules, path, log, func(p *Parsed) *Envoy {
		if p == nil {
			return new(Envoy)
		}
		return p.Envoy
	})
}

// EnvoyFiles returns the files that OpenEnvoy would read now: none if path is a directory that it would reject.
func EnvoyFiles(path string) []string {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []string{path}
	}
	paths, _ := new(envoyParser).listRuleFiles(path)
	return paths
}

func newLive[T any](kind revision.Kind, path string, log *slog.Logger, extractRules func(*Parsed) T) (*Live[T], error) {
	l := &Live[T]{kind: kind, path: path, log: log, extractRules: extractRules}
	if path == "" {
		return l, nil
	}
	return l, l.loadLocalFile(watch.Attempt{})
}

func (l *Live[T]) loadLocalFile(a watch.Attempt) error {
	p, err := readOptionFile(l.kind, l.path, a)
	if changed := a.Confirm(); changed != nil {
		return changed
	}
	if last := l.Loaded(); err == nil && a.Trigger == watch.Change && last != nil {
		err = checkNotEmptied(last, p)
	}
	l.failing.Store(err != nil)
	if err != nil {
		return err
	}
	l.last.Store(&loadedFile{p, time.Now()})
	logWarnings(l.log, p.Warnings())
	return nil
}

// checkNotEmptied rejects an Envoy file that has nothing left but its domain. That is valid, as in envoyproxy/ratelimit, but
// it is also how every such file begins.
func checkNotEmptied(before, now *Parsed) error {
	bare := func(w Warning) bool { return strings.HasPrefix(w.Text, "the file has no descriptors") }
	for _, w := range now.Warnings() {
		if bare(w) && !slices.ContainsFunc(before.Warnings(), func(old Warning) bool { return bare(old) && old.File == w.File }) {
			return errors.New(w.File + ": " + w.Text)
		}
	}
	return nil
}

// Rules returns the rules in use.
func (l *Live[T]) Rules() T { return l.rulesForRequest().rules }

// Exist reports whether there is a document of rules, which may be empty. l may be nil.
func (l *Live[T]) Exist() bool { return l != nil && l.rulesForRequest().parsed != nil }

// Loaded returns the last valid content of the file, or nil.
func (l *Live[T]) Loaded() *Parsed {
	if r := l.last.Load(); r != nil {
		return r.Parsed
	}
	return nil
}

// State returns when the rules were last read without a mistake, and whether the last reading had one.
func (l *Live[T]) State() (read time.Time, failing bool) {
	if r := l.last.Load(); r != nil {
		read = r.at
	}
	return read, l.failing.Load()
}

// Reload reads the rules again for a SIGHUP. If there is a mistake, the old rules stay in use.
func (l *Live[T]) Reload() { _ = l.TryReload() }

// TryReload is Reload, and also returns the error that it logs.
func (l *Live[T]) TryReload() error { return l.Load(watch.Attempt{Trigger: watch.Signal}) }

// Load is TryReload for package embedded, which has other triggers than SIGHUP.
func (l *Live[T]) Load(a watch.Attempt) error {
	l.rulesInUse() // the rules before, so that the log names those that are removed
	if err := l.loadLocalFile(a); err != nil {
		a.Failed("the rules are not taken over, the ones from before stay in use", l.log, err)
		return err
	}
	l.rulesInUse()
	if l.view == nil { // otherwise it is not known yet whether they count
		l.log.Info(a.Say("the rules are read again and count"), "path", l.path)
	}
	return nil
}

// Warnings returns the warnings about the rules in use.
func (l *Live[T]) Warnings() []Warning { return l.activeParseResult().warnings }

// Origins lists the rules in use.
func (l *Live[T]) Origins() []*Origin { return l.activeParseResult().origins }

func (l *Live[T]) activeParseResult() *fileParser {
	if p := l.rulesInUse().parsed; p != nil {
		return p.file
	}
	return new(fileParser)
}
