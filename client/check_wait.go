package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"
)

// ErrSpent is returned by Wait when a lifetime quota or a prepaid balance has too few units left for the request.
var ErrSpent = errors.New("client: the balance is spent and does not refill; add units with a grant")

// Wait repeats a check until it is allowed. Between attempts it sleeps for Result.RetryAfter plus up to 10% of
// jitter, so that callers do not all retry at once.
//
//	result, err := client.Wait(ctx, time.Minute, func(ctx context.Context) (client.Result, error) {
//		return limits.Throttle(ctx, "imports", 10, "100/m")
//	})
//
// The argument longest bounds the total wait, and 0 means no bound. Wait returns a denial at once if RetryAfter is
// Never, or if waiting would exceed that bound or the context's deadline. It returns an error if the check fails,
// or if the context ends during a sleep.
//
// A denial by a lifetime quota, or for lack of GrantKept units, is returned with ErrSpent. Wait cannot detect the
// second case if the cost exceeds a positive Result.Limit, because any oversized request gets the same reply.
//
// A denied request is not charged, so the retries use up no units.
func Wait(ctx context.Context, longest time.Duration, ask func(context.Context) (Result, error)) (Result, error) {
	end, bounded := ctx.Deadline()
	if longest > 0 {
		if own := time.Now().Add(longest); !bounded || own.Before(end) {
			end, bounded = own, true
		}
	}
	for {
		result, err := ask(ctx)
		if err == nil && result.isBalanceSpent() {
			return result, ErrSpent
		}
		if err != nil || result.Allowed || result.RetryAfter == Never {
			return result, err
		}
		wait := max(result.RetryAfter, time.Millisecond)
		later := wait + rand.N(wait/10+1)
		if bounded {
			left := time.Until(end)
			if wait >= left {
				return result, nil
			}
			later = min(later, left)
		}
		timer := time.NewTimer(later)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return result, ctx.Err()
		}
	}
}

// sleep returns nil after d. It returns an error as soon as ctx ends or the client is closed.
func (c *Client) sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-c.closing:
		return errClosed
	}
}
