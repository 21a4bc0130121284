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

// breaker is a circuit breaker, which keeps callers from waiting for an unresponsive server. It opens after
// maxFailures consecutive failures, and calls then fail without being sent. After each pause, it lets one trial
// call through (the half-open state). It closes when the server decides a trial call.
//
// If requests can fail open, an open breaker still lets all calls through while the server replies
// CLUSTERDOWN or INDETERMINATE. Such a server can still deny requests by a policy's failure mode.
type breaker struct {
	maxFailures int
	pause       time.Duration
	mode        Mode
	onChange    func(Change)

	failing   atomic.Bool // mirrors failures > 0, so that successful calls can skip the lock
	failsOpen atomic.Bool // the client's mode or a middleware can allow a request that has no decision

	mu            sync.Mutex
	failures      int       // consecutive failures
	openErr       error     // returned to callers while the breaker is open; nil while it is closed
	serverReplies bool      // the last failure was a CLUSTERDOWN or INDETERMINATE reply
	trialRunning  bool      // a trial call is in flight
	nextTrial     time.Time // while open: the earliest time for the next trial call
	undecided     int64     // while open: calls without a decision, including the call that opened the breaker
	changes       []Change  // state changes not yet passed to onChange
	notifying     bool      // a goroutine is running notifyChanges
}

// allowCall returns an error if the open breaker rejects the call. Otherwise the caller must call recordOutcome
// afterwards.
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
		if b.serverReplies && b.failsOpen.Load() {
			return false, nil
		}
		b.undecided++
		return false, b.openErr
	}
	b.trialRunning = true
	return true, nil
}

// recordOutcome records the result of a call, and opens or closes the breaker accordingly.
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
		if v == healthFailed { // update the error, because its cause can change, as from an outage to a wrong password
			b.setOpenError(err)
		}
		if v == healthOK {
			b.failures, b.openErr = 0, nil
			b.changes = append(b.changes, Change{Mode: b.mode, Answered: b.undecided})
		}
	case b.openErr != nil: // only a trial call closes the breaker, so that mixed replies do not make it flap
	case v == healthOK:
		b.failures = 0
	case v == healthFailed:
		b.failures++
		if b.failures >= b.maxFailures {
			b.setOpenError(err)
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

func (b *breaker) setOpenError(err error) {
	b.openErr = fmt.Errorf("%w (not sent: the circuit breaker is open after %d consecutive failures)", err, b.failures)
}

// notifyChanges calls onChange for each pending change, in order. The caller holds mu, which is released during
// onChange so that the callback can use the client. Only one goroutine notifies at a time, and it also delivers the
// changes that others add meanwhile.
func (b *breaker) notifyChanges() {
	if b.notifying {
		return
	}
	b.notifying = true
	defer func() { b.notifying = false }()
	for len(b.changes) > 0 {
		change := b.changes[0]
		b.changes = b.changes[1:]
		b.mu.Unlock()
		func() {
			defer b.mu.Lock()
			b.onChange(change)
		}()
	}
}

func (b *breaker) isOpen() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.openErr != nil
}

// logBreakerChange is the default Options.OnChange. When the breaker closes, the message claims only that the server
// replies. The server may still be applying its own failure mode.
func (c *Client) logBreakerChange(change Change) {
	followsPolicies := c.mode == Policy || (c.mode == unset && c.hasMiddleware.Load())
	if !followsPolicies {
		return
	}
	if change.Active {
		slog.Warn("stint: the circuit breaker has opened, so each limit follows its policy's failure mode", "err", change.Err)
		return
	}
	slog.Info("stint: the circuit breaker has closed, because the server replies again", "undecided", change.Answered)
}

// Change reports that the circuit breaker has opened (Active is true) or closed. While the breaker is open, the
// failure mode applies without a request to the server: see Options.Failures for the exceptions.
type Change struct {
	Active   bool
	Mode     Mode
	Err      error // if Active: the last failure, which wraps ErrUnavailable
	Answered int64 // if not Active: how many calls got no decision while the breaker was open
}

// String describes the change in a sentence, for logging.
func (c Change) String() string {
	if c.Active && c.Mode == unset {
		return fmt.Sprintf("stint is unavailable: %v", c.Err)
	}
	if c.Active {
		return fmt.Sprintf("stint is unavailable, so the failure mode %v applies: %v", c.Mode, c.Err)
	}
	return fmt.Sprintf("stint is available again; %d calls had no decision", c.Answered)
}
