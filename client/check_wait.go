package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"
)

// ErrSpent is the error of Wait for a request that a lifetime quota or a spent prepaid balance denies.
var ErrSpent = errors.New("client: the balance is spent and does not refill; add units with a grant")

// Wait repeats a check until it is allowed. In between it waits for Result.RetryAfter, and up to a tenth longer, so
// that callers do not all come back at once.
//
//	result, err := client.Wait(ctx, time.Minute, func(ctx context.Context) (client.Result, error) {
//		return limits.Throttle(ctx, "imports", 10, "100/m")
//	})
//
// It returns the denial at once if RetryAfter is Never, or if the next try would come after longest (0: no bound)
// or after the context's deadline. It returns an error if ask does, or if the context is cancelled. A denial by a
// lifetime quota is returned with ErrSpent. So is a denial for lack of GrantKept units, unless the cost exceeds a
// positive Limit, because that reply cannot be distinguished from the reply to any other oversized request.
//
// A denied request takes nothing, so checking again does no harm.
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
