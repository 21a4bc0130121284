package client

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/conn"
)

// ErrSpent is returned by Wait when a lifetime quota or a prepaid balance has too few units left for the request.
var ErrSpent = errors.New("client: the balance is spent and does not refill; add units with a grant")

// unboundedWait is the time that is left of a wait without a bound.
const unboundedWait time.Duration = math.MaxInt64

// askAgainInterval is the longest pause in an outage if the function of Wait has not passed its context to a check.
const askAgainInterval = time.Second

// Wait repeats a check until it is the caller's turn. After a denial it sleeps for Result.RetryAfter plus up to 10% of
// jitter, so that callers do not all retry at once. It also sleeps for a leaky bucket's delay, so Result.Delay is 0.
//
//	result, err := client.Wait(ctx, time.Minute, func(ctx context.Context) (client.Result, error) {
//		return limits.Throttle(ctx, "imports", 10, "100/m")
//	})
//
// The function must pass its own context to the check, which learns from that context that its caller waits.
//
// The argument longest bounds the total wait, and 0 means no bound. The context's deadline is a bound too. Wait returns
// a denial at once if RetryAfter is Never, or if RetryAfter or the delay would exceed the bound. A command in flight is
// not interrupted, so if the server is silent, the call can outlast longest by Options.Timeout.
//
// Wait waits through an outage, overload and full memory, and returns ErrUnavailable if that lasts until the bound. The
// failure modes open and closed give no turn, whether a server or Options.Mode applies them, but local does. Any other
// error of the check ends the wait, as do the end of ctx and Client.Close.
//
// A denial by a lifetime quota, or for lack of GrantKept units, is returned with ErrSpent. Wait cannot detect the
// second case if the cost exceeds a positive Result.Limit, because any oversized request gets the same reply.
//
// A wait that ends without a turn uses up no units. The exceptions are the same as in Options.Retry.
func Wait(ctx context.Context, longest time.Duration, ask func(context.Context) (Result, error)) (Result, error) {
	w := newWaiter(ctx, longest)
	defer w.finish()
	ctx = context.WithValue(ctx, waiterKey{}, w)
	for {
		longestDelay := max(w.timeLeft(), time.Millisecond)
		result, err := ask(ctx)
		check := w.takeLastCheck()
		if err == nil && isUndecidedReason(result.Reason) {
			result, err = Result{}, errFailureMode
		}
		switch {
		case err != nil && (check.err != nil || !mayPass(err)): // a check has already waited for as long as that helps
			return result, err
		case err != nil:
			err = w.sleepInOutage(ctx, check.client, withJitter(askAgainInterval), err)
		case result.Allowed:
			return check.sleepForDelay(ctx, result, longestDelay)
		case result.isBalanceSpent():
			return result, ErrSpent
		case result.RetryAfter == Never || check.delayTooLong:
			return result, nil
		default:
			wait, left := max(result.RetryAfter, time.Millisecond), w.timeLeft()
			if wait >= left {
				return result, nil
			}
			jitter := rand.N(min(wait/10, (left-wait)/2) + 1)
			err = check.client.sleep(ctx, wait+jitter)
		}
		if err != nil {
			return result, err
		}
	}
}

// waiter is one call of Wait. The checks that its function makes find the waiter in their context.
type waiter struct {
	deadline  time.Time // zero if the wait has no bound
	lastCheck atomic.Pointer[waitedCheck]
	finished  atomic.Bool // the function may have kept its context for later checks
}

type waiterKey struct{}

// runningWaits saves checks the search of their context while nobody waits.
var runningWaits atomic.Int64

func newWaiter(ctx context.Context, longest time.Duration) *waiter {
	w := new(waiter)
	w.deadline, _ = ctx.Deadline()
	if longest > 0 && longest < w.timeLeft() {
		w.deadline = time.Now().Add(longest)
	}
	runningWaits.Add(1)
	return w
}

func (w *waiter) finish() {
	w.finished.Store(true)
	runningWaits.Add(-1)
}

// findWaiter returns the running call of Wait that ctx comes from, or nil.
func findWaiter(ctx context.Context) *waiter {
	if runningWaits.Load() == 0 {
		return nil
	}
	w, _ := ctx.Value(waiterKey{}).(*waiter)
	if w == nil || w.finished.Load() {
		return nil
	}
	return w
}

func (w *waiter) timeLeft() time.Duration {
	if w.deadline.IsZero() {
		return unboundedWait
	}
	return time.Until(w.deadline)
}

// takeLastCheck returns the zero value if no check has found the waiter since the previous call.
func (w *waiter) takeLastCheck() *waitedCheck {
	if check := w.lastCheck.Swap(nil); check != nil {
		return check
	}
	return new(waitedCheck)
}

// sleepInOutage returns nil if another attempt is due after the pause, and otherwise the error that ends the wait.
func (w *waiter) sleepInOutage(ctx context.Context, c *Client, pause time.Duration, outage error) error {
	err := c.sleep(ctx, min(pause, w.timeLeft()))
	if w.timeLeft() <= 0 {
		return asUnavailable(outage)
	}
	return err
}

// sleepForDelay ends a wait whose check was allowed.
func (k *waitedCheck) sleepForDelay(ctx context.Context, result Result, longest time.Duration) (Result, error) {
	if result.Delay > longest { // the check has not found the waiter, and so was sent without MaxWait
		return Result{Limit: result.Limit, Remaining: result.Remaining, RetryAfter: result.Delay - longest, Reason: "quota"}, nil
	}
	if err := k.client.sleep(ctx, result.Delay); err != nil {
		k.cancelCharges()
		return Result{}, err
	}
	result.Delay = 0
	return result, nil
}

// mayPass reports whether err is an outage, overload or full memory, which can end without the caller's help.
func mayPass(err error) bool {
	return isRecoverable(err) && !errors.Is(err, redis.ErrClosed) && !conn.IsAuthFailure(err)
}

// mayEndByWaiting is like mayPass, but also knows that an embedded server does not come back.
func (c *Client) mayEndByWaiting(err error) bool {
	_, timedOut := errors.AsType[timeoutError](err) // also if an open circuit breaker repeats the timeout of a direct call
	return mayPass(err) && err != errNoServer && (timedOut || errors.Is(err, ErrOOM) || c.isRetryable(err))
}

// sleep returns nil after d. It returns an error as soon as ctx ends or the client is closed. c may be nil.
func (c *Client) sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	var closing <-chan struct{}
	if c != nil {
		closing = c.closing
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-closing:
		return errCheckAfterClose
	}
}
