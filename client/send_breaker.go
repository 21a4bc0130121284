package client

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/client/internal/reply"
)

// breaker keeps callers from waiting for a server that does not answer. After most
// failures in a row it opens: the server is not asked. After each pause one call, the
// trial, asks it again. When the server decides a trial the breaker closes.
//
// A server that replies that it cannot decide one request may still deny the next, by the failure mode of a policy. So in
// a mode that fails open, an open breaker holds no call back for as long as the server replies.
type breaker struct {
	maxFailures int
	pause       time.Duration
	mode        Mode
	onChange    func(Change) // may be nil

	failing atomic.Bool // row > 0; without it, calls that succeed need no lock

	mu            sync.Mutex
	failures      int       // failures in a row
	openErr       error     // open: what callers are told; nil: closed
	serverReplies bool      // the last failure was a reply of a node without a quorum
	trialRunning  bool      // a trial is under way
	nextTrial     time.Time // open: when the next may begin
	undecided     int64     // open: calls without a decision, the one that opened it included
	changes       []Change  // that onChange has not been told yet
	notifying     bool      // a caller is telling them
}

// allowCall says whether a call may ask the server: if not, the error says why. If so, the
// caller must call leave afterwards.
func (b *breaker) allowCall() (trial bool, err error) {
	if !b.failing.Load() {
		return false, nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.openErr == nil {
		return false, nil
	}
	if b.trialRunning || time.Now().Before(b.nextTrial) {
		if b.serverReplies && b.mode.failsOpen() {
			return false, nil
		}
		b.undecided++
		return false, b.openErr
	}
	b.trialRunning = true
	return true, nil
}

// recordOutcome notes how a call went.
func (b *breaker) recordOutcome(trial bool, v serverHealth, err error) {
	if v == healthOK && !b.failing.Load() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if v == healthFailed {
		kind := reply.KindOf(err)
		b.serverReplies = kind == reply.ClusterDown || kind == reply.Indeterminate
	}
	switch {
	case trial:
		b.trialRunning = false
		b.nextTrial = time.Now().Add(b.pause)
		if v == healthFailed { // an outage may have become a wrong password
			b.setCause(err)
		}
		if v == healthOK {
			b.failures, b.openErr = 0, nil
			b.changes = append(b.changes, Change{Mode: b.mode, Answered: b.undecided})
		}
	case b.openErr != nil: // only a trial closes it, so that mixed replies cause few changes
	case v == healthOK:
		b.failures = 0
	case v == healthFailed:
		b.failures++
		if b.failures >= b.maxFailures {
			b.setCause(err)
			b.nextTrial = time.Now().Add(b.pause)
			b.undecided = 0
			b.changes = append(b.changes, Change{Active: true, Mode: b.mode, Err: err})
		}
	}
	if b.openErr != nil && errors.Is(err, ErrUnavailable) {
		b.undecided++
	}
	b.failing.Store(b.failures > 0)
	b.notifyChanges()
}

func (b *breaker) setCause(err error) {
	b.openErr = fmt.Errorf("%w (not asked, after %d failures in a row)", err, b.failures)
}

// notifyChanges calls onChange for each change, in order. mu is held, except during onChange, so
// that this may use the client. Only one caller tells at a time; others leave their
// changes to it.
func (b *breaker) notifyChanges() {
	if b.notifying {
		return
	}
	b.notifying = true
	defer func() { b.notifying = false }()
	for len(b.changes) > 0 {
		change := b.changes[0]
		b.changes = b.changes[1:]
		if b.onChange != nil {
			b.mu.Unlock()
			func() {
				defer b.mu.Lock()
				b.onChange(change)
			}()
		}
	}
}

// isOpen says whether the breaker is open.
func (b *breaker) isOpen() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.openErr != nil
}

// logBreakerChange is the OnChange of mode Policy. A reply may be that of the server's failure mode, so it promises no decisions.
func logBreakerChange(change Change) {
	if change.Active {
		slog.Warn("stint: the circuit breaker has opened, so each limit fails as its policy says", "err", change.Err)
		return
	}
	slog.Info("stint: the circuit breaker has closed, because the server replies again", "undecided", change.Answered)
}

// Change says that the circuit breaker has opened, so that the failure mode applies to every call, or that it has closed.
type Change struct {
	Active   bool
	Mode     Mode
	Err      error // Active: the last failure, which wraps ErrUnavailable
	Answered int64 // ended: calls without a decision since it began
}

// String says it in a sentence, for a log.
func (c Change) String() string {
	if c.Active {
		return fmt.Sprintf("stint does not decide, so that mode %v answers: %v", c.Mode, c.Err)
	}
	return fmt.Sprintf("stint decides again; %d calls had no decision", c.Answered)
}
