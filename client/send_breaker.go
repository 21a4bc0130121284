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
	most     int
	pause    time.Duration
	mode     Mode
	onChange func(Change) // may be nil

	failing atomic.Bool // row > 0; without it, calls that succeed need no lock

	mu      sync.Mutex
	row     int       // failures in a row
	why     error     // open: what callers are told; nil: closed
	replies bool      // the last failure was a reply of a node without a quorum
	trying  bool      // a trial is under way
	next    time.Time // open: when the next may begin
	without int64     // open: calls without a decision, the one that opened it included
	changes []Change  // that onChange has not been told yet
	telling bool      // a caller is telling them
}

// enter says whether a call may ask the server: if not, the error says why. If so, the
// caller must call leave afterwards.
func (b *breaker) enter() (trial bool, err error) {
	if !b.failing.Load() {
		return false, nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.why == nil {
		return false, nil
	}
	if b.trying || time.Now().Before(b.next) {
		if b.replies && b.mode.failsOpen() {
			return false, nil
		}
		b.without++
		return false, b.why
	}
	b.trying = true
	return true, nil
}

// leave notes how a call went.
func (b *breaker) leave(trial bool, v verdict, err error) {
	if v == fine && !b.failing.Load() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if v == failed {
		kind := reply.KindOf(err)
		b.replies = kind == reply.ClusterDown || kind == reply.Indeterminate
	}
	switch {
	case trial:
		b.trying = false
		b.next = time.Now().Add(b.pause)
		if v == failed { // an outage may have become a wrong password
			b.setCause(err)
		}
		if v == fine {
			b.row, b.why = 0, nil
			b.changes = append(b.changes, Change{Mode: b.mode, Answered: b.without})
		}
	case b.why != nil: // only a trial closes it, so that mixed replies cause few changes
	case v == fine:
		b.row = 0
	case v == failed:
		b.row++
		if b.row >= b.most {
			b.setCause(err)
			b.next = time.Now().Add(b.pause)
			b.without = 0
			b.changes = append(b.changes, Change{Active: true, Mode: b.mode, Err: err})
		}
	}
	if b.why != nil && errors.Is(err, ErrUnavailable) {
		b.without++
	}
	b.failing.Store(b.row > 0)
	b.tell()
}

func (b *breaker) setCause(err error) {
	b.why = fmt.Errorf("%w (not asked, after %d failures in a row)", err, b.row)
}

// tell calls onChange for each change, in order. mu is held, except during onChange, so
// that this may use the client. Only one caller tells at a time; others leave their
// changes to it.
func (b *breaker) tell() {
	if b.telling {
		return
	}
	b.telling = true
	defer func() { b.telling = false }()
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

// active says whether the breaker is open.
func (b *breaker) active() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.why != nil
}

// logChange is the OnChange of mode Policy. A reply may be that of the server's failure mode, so it promises no decisions.
func logChange(change Change) {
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
