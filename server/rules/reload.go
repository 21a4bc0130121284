package rules

import (
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
)

// Live holds the rules of one kind in a running server. The rules come from the revision in force, or else from a
// local file or directory, which can be reloaded.
type Live[T any] struct {
	kind         revision.Kind
	path         string // "" if there is no local file
	log          *slog.Logger
	extractRules func(*Parsed) T // must accept nil
	view         *revision.View  // nil: only the local file is used
	// unknownReason returns the reason why l.view may be incomplete, or "". A nil function means that l.view is
	// always complete.
	unknownReason func() string
	hashesOwnFile func(*revision.State) bool // see Catalog.HashOwnFilesIf

	last atomic.Pointer[Parsed] // the last successful load of the local file, or nil

	used     atomic.Pointer[activeRules[T]]
	choosing sync.Mutex
	parsing  atomic.Bool                    // a goroutine is parsing a stored document while holding l.choosing
	offered  atomic.Pointer[Parsed]         // see Catalog.Offer
	logged   atomic.Pointer[loggedWarnings] // the warnings that LogWarningsAgainst last logged
}

// OpenRequests returns a Live for the --rules file at path, and loads the file. If path is empty or loading fails,
// the Live has no local rules.
func OpenRequests(path string, log *slog.Logger) (*Live[[]Request], error) {
	return newLive(revision.Rules, path, log, func(p *Parsed) []Request {
		if p == nil {
			return nil
		}
		return p.Requests
	})
}

// OpenEnvoy is like OpenRequests, for the files of --envoy-rules.
func OpenEnvoy(path string, log *slog.Logger) (*Live[*Envoy], error) {
	return newLive(revision.EnvoyRules, path, log, func(p *Parsed) *Envoy {
		if p == nil {
			return new(Envoy)
		}
		return p.Envoy
	})
}

// EnvoyFiles returns the paths that OpenEnvoy would read now. It returns nil for a directory that is unreadable or
// has no rule files.
func EnvoyFiles(path string) []string {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []string{path}
	}
	paths, _ := new(envoyParser).listRuleFiles(path)
	return paths
}

func newLive[T any](kind revision.Kind, path string, log *slog.Logger, extractRules func(*Parsed) T) (*Live[T], error) {
	l := &Live[T]{kind: kind, path: path, log: log, extractRules: extractRules, hashesOwnFile: func(*revision.State) bool { return true }}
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
	if err != nil {
		return err
	}
	managed := l.view != nil && l.view.State().Manages(l.kind) // if so, the leader checks the file when it adopts it
	if last := l.Loaded(); last != nil && !managed {
		if err := p.CheckNew(InForce{Rules: last}, nil); err != nil {
			return err
		}
	}
	l.last.Store(p)
	logWarnings(l.log, p.Warnings())
	return nil
}

// Rules returns the rules in use.
func (l *Live[T]) Rules() T { return l.rulesForRequest().rules }

// Exist reports whether a rules document is in use, even one without any rules. l may be nil.
func (l *Live[T]) Exist() bool { return l != nil && l.rulesForRequest().parsed != nil }

// Loaded returns the last valid content of the file, or nil.
func (l *Live[T]) Loaded() *Parsed { return l.last.Load() }

// Load rereads the rules. On error, which it also logs, the old rules stay in use.
func (l *Live[T]) Load(a watch.Attempt) error {
	l.rulesInUse() // activate the old rules first, so that the log can name the rules that the reload removes
	if err := l.loadLocalFile(a); err != nil {
		a.Failed("reloading the rules failed; the previous rules stay in use", l.log, err)
		return err
	}
	l.rulesInUse()
	if l.view == nil { // with revisions, the reloaded file is not necessarily in force yet
		l.log.Info(a.Say("the rules are read again and in force"), "path", l.path)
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
