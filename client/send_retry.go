package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	mathrand "math/rand/v2"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/reply"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

const (
	// The pause between two attempts doubles from minBackoff to maxBackoff, and a random half of it is left out.
	minBackoff = 4 * time.Millisecond
	maxBackoff = 250 * time.Millisecond

	// featureProbeInterval is for how long calls go without IDs, or without CHECK, after a server has rejected one.
	featureProbeInterval = 10 * time.Second

	// paymentWindow is for how long Client.Settle and Grant retry: longer than a failover, and well within the 30 s for
	// which the server remembers a SETTLE.
	paymentWindow = 10 * time.Second

	// resentTTL is the least TTL of a random ID that is sent again. A frozen node applies the abandoned attempt whenever
	// it wakes, and the receipt of the next attempt must still be there.
	resentTTL = 10 * time.Minute
)

// outcome is what all attempts of a call have come to.
type outcome struct {
	reply   any
	err     error // as that of do
	health  serverHealth
	unknown bool // an attempt that failed may have been applied
	shared  bool // the last attempt failed in a pipeline with other calls

	// Of a check:
	sent    []Request    // with the IDs that the client has given them
	sentAt  time.Time    // before the first attempt
	expiry  expiryBounds // of their receipts
	rows    []any        // of a reply of LIMITALL or CHECK
	byCHECK bool
	partial bool // some limits may be charged in spite of the error
}

// retryUntilDecided makes attempts until one gets a decision, ctx ends, or window has passed. The first has all of Timeout.
func (c *Client) retryUntilDecided(ctx context.Context, window time.Duration, try func(context.Context) outcome) (o outcome) {
	end := time.Now().Add(window)
	if window > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, max(window, c.timeout))
		defer cancel()
	}
	if deadline, ok := ctx.Deadline(); ok && deadline.Before(end) {
		end = deadline
	}
	for backoff := minBackoff; ; backoff = min(2*backoff, maxBackoff) {
		last := try(ctx)
		timedOut := isTimeoutError(last.err) || last.err == errOverloaded
		if o.err != nil && timedOut && !time.Now().Before(end) { // the window has cut it short, so the earlier error says more
			last.err = o.err
			last.health = o.health
		}
		o.shared = last.shared
		o.reply, o.err = last.reply, last.err
		o.health = cmp.Or(last.health, o.health) // the last attempt may have been too short to tell
		o.unknown = o.unknown || last.unknown
		pause := withJitter(backoff)
		if !c.isRetryable(o.err) || pause >= time.Until(end) {
			return o
		}
		select {
		case <-time.After(pause):
		case <-c.closing:
			return o
		case <-ctx.Done():
		}
		if errors.Is(ctx.Err(), context.Canceled) {
			c.counts.canceled.Add(1)
			o.err, o.health = ctx.Err(), healthUnknown
		}
		if ctx.Err() != nil { // past the deadline, the mode answers
			return o
		}
		c.counts.retried.Add(1)
	}
}

func withJitter(backoff time.Duration) time.Duration { return backoff/2 + mathrand.N(backoff/2) }

// isRetryable reports whether another attempt may get the decision that one has not.
func (c *Client) isRetryable(err error) bool {
	if !errors.Is(err, ErrUnavailable) || errors.Is(err, redis.ErrClosed) {
		return false
	}
	if kind := reply.KindOf(err); kind != reply.None {
		return kind != reply.Unauthorized
	}
	return c.direct == nil || isTimeoutError(err) || err == errFailureMode // otherwise the embedded server has stopped
}

// retryBehindBreaker is repeat behind the breaker. All attempts are one call for that, or it would open early in each failover.
func (c *Client) retryBehindBreaker(ctx context.Context, window time.Duration, try func(context.Context) outcome) (o outcome) {
	trial, err := c.enterBreaker(ctx)
	if err != nil {
		return outcome{err: err}
	}
	defer func() { c.breaker.recordOutcome(trial, o.health, o.err) }()
	return c.retryUntilDecided(ctx, window, try)
}

// doWithRetries is do for a command that may be sent again for the time of window.
func (c *Client) doWithRetries(ctx context.Context, window time.Duration, args ...any) outcome {
	return c.retryBehindBreaker(ctx, window, func(ctx context.Context) outcome { return c.attempt(ctx, args) })
}

// doIdempotent is do for a command that needs no ID to be sent again.
func (c *Client) doIdempotent(ctx context.Context, args ...any) (o outcome) {
	if c.retry > 0 {
		return c.doWithRetries(ctx, c.retry, args...)
	}
	o.reply, o.err = c.do(ctx, args...)
	return o
}

// retryWindow is for how long a request may be sent again whose receipt lives for ttl, or by default if that is 0. The
// other half of the receipt's life is for an attempt that is delayed on its way.
func (c *Client) retryWindow(ttl time.Duration) time.Duration {
	return min(c.retry, cmp.Or(ttl, time.Duration(engine.DefaultReceiptTTL))/2)
}

// sendCheck is doWithRetries for a check.
func (c *Client) sendCheck(ctx context.Context, window time.Duration, command string, requests []Request) outcome {
	sentAt := time.Now()
	expiry := expiryBounds{earliest: sentAt.Add(receiptTTL(requests))}
	o := c.retryBehindBreaker(ctx, window, func(ctx context.Context) outcome {
		last := c.attempt(ctx, buildCheckCommand(command, requests))
		expiry.latest = time.Now().Add(receiptTTL(requests))
		if last.unknown && window > 0 && command != "ACQUIRE" { // which takes no TTL
			requests = withResentTTL(requests)
		}
		return last
	})
	if expiry.latest.IsZero() { // the breaker has held it back
		expiry.latest = expiry.earliest
	}
	o.sent, o.sentAt, o.expiry = requests, sentAt, expiry
	if fields, _ := o.reply.([]any); command == "LIMITALL" && len(fields) > 3 {
		o.rows, _ = fields[3].([]any)
	}
	return o
}

// receiptTTL is for how long the receipts of a check live.
func receiptTTL(requests []Request) time.Duration {
	return cmp.Or(mergeSharedOptions(requests).ttl, time.Duration(engine.DefaultReceiptTTL))
}

// withResentTTL returns requests with a TTL of at least resentTTL. It leaves the TTL of a caller's ID, because the caller
// may use that ID for a new request afterwards, and an invalid one, of which the caller should hear.
func withResentTTL(requests []Request) []Request {
	keepsTTL := func(r Request) bool { return !r.q.randomID || !validTTL(r.q.ttl) }
	leavesReceipt := func(r Request) bool { return !r.q.isLease } // older servers take no TTL, and leases need none
	if slices.ContainsFunc(requests, keepsTTL) || !slices.ContainsFunc(requests, leavesReceipt) {
		return requests
	}
	requests = slices.Clone(requests)
	for i := range requests {
		requests[i].q.ttl = max(requests[i].q.ttl, resentTTL)
	}
	return requests
}

// checkWithIDs sends a check, and retries it under Options.Retry. Requests that have no ID get id, or a new one if that is
// empty, provided that the server takes IDs.
func (c *Client) checkWithIDs(ctx context.Context, command string, requests []Request, id string) outcome {
	window := c.retryWindow(mergeSharedOptions(requests).ttl)
	if !slices.ContainsFunc(requests, func(r Request) bool { return r.q.id == "" && r.q.mode != limit.Peek }) {
		return c.sendCheck(ctx, window, command, requests)
	}
	if command == "ACQUIRE" || time.Since(c.epoch) >= time.Duration(c.noIDsUntil.Load()) { // every release has lease IDs
		if id == "" {
			id = rand.Text()
		}
		o := c.sendCheck(ctx, window, command, withID(requests, id))
		if command == "ACQUIRE" || !errors.Is(o.err, ErrUnsupported) {
			return o
		}
		// If a newer node has counted an earlier attempt, the request now counts twice. That is better than a mode that
		// lets it pass unchecked.
		c.noIDsUntil.Store(int64(time.Since(c.epoch) + featureProbeInterval))
	}
	if c.retry > 0 {
		c.counts.withoutID.Add(1)
	}
	requests = slices.Clone(requests)
	for i := range requests {
		if q := &requests[i].q; q.id == "" {
			q.ttl = 0
		}
	}
	return c.sendCheck(ctx, 0, command, requests)
}

// withID returns a copy of requests in which those without an ID have id, which the client has made.
func withID(requests []Request, id string) []Request {
	requests = slices.Clone(requests)
	for i := range requests {
		if q := &requests[i].q; q.id == "" {
			q.options = slices.Clip(q.options) // other goroutines may use the original
			q.setRandomID(id)
		}
	}
	return requests
}

func (q *question) setRandomID(id string) {
	ID(id)(q)
	q.randomID = true
}
