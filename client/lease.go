package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// Acquire requests a lease, of which up to limit units are held at a time. It runs out
// after ttl, in whole milliseconds, unless Renew or Hold renews it: so a program that
// crashes frees its place. Options: Cost, ID.
//
// If the reply is lost, the place may be taken until the lease runs out.
func (c *Client) Acquire(ctx context.Context, key string, limit int64, ttl time.Duration, options ...Option) (Result, error) {
	q := question{algorithm: "concurrency", size: limit, per: ttl, timed: true, key: key}
	return c.runCheck(ctx, "ACQUIRE", &q, options)
}

// Renew has a lease run out ttl from now. It returns false if the lease has run out
// already. An empty lease, which a failure mode grants, never runs out.
//
// Under a policy the key is policy:key, without a tier. The client removes a tier under which it has checked itself, as
// in jobs@pro:acme. It leaves any other key as it is, because q@example.com:login is a legal key of Acquire.
func (c *Client) Renew(ctx context.Context, key, lease string, ttl time.Duration) (bool, error) {
	key = c.tiers.stripKnownTier(key)
	if lease == "" || c.local.renew(key, lease, ttl) {
		return true, nil
	}
	return c.sendLeaseCommand(ctx, "RENEW", key, lease, formatDuration(ttl))
}

// Release ends a lease. It returns false if the lease has run out already. The key is
// that of Renew. For an empty lease it returns true.
//
// If Options.Retry got the lease after a lost attempt, Release ends it with SETTLE, so that the lost attempt cannot
// arrive late and take it again. It falls back to RELEASE if the server is too old or the user lacks +settle.
func (c *Client) Release(ctx context.Context, key, lease string) (bool, error) {
	key = c.tiers.stripKnownTier(key)
	if lease == "" || c.local.release(key, lease) {
		return true, nil
	}
	return c.releaseOnServer(ctx, key, lease)
}

// sendLeaseCommand sends a command that replies 1 or 0.
func (c *Client) sendLeaseCommand(ctx context.Context, args ...any) (bool, error) {
	if c.local != nil && c.local.noServer {
		return false, nil // it would be here
	}
	o := c.doIdempotent(ctx, args...)
	if o.err != nil {
		return false, o.err
	}
	n, ok := o.reply.(int64)
	if !ok {
		return false, errUnexpectedReply
	}
	return n == 1 || (o.unknown && args[0] == "RELEASE"), nil // by the attempt whose reply was lost
}

// maxRetriedLeases bounds retriedLeases, which keeps those that expire or are released by another process.
const maxRetriedLeases = 1 << 14

type leaseName struct{ key, id string }

// retriedLeases are leases with a random ID for which an earlier attempt may still be on its way to the server. After
// RELEASE it would take the lease again, and nobody would release that. SETTLE makes it an error. A caller's own ID is
// never here, because the caller may use it again right after Release.
type retriedLeases struct {
	mu  sync.Mutex
	set map[leaseName]struct{}
}

// addIfRetried adds the lease of a result, if the request needs that.
func (l *retriedLeases) addIfRetried(o *outcome, q *question, r *Result) {
	if o.unknown && o.err == nil && r.Lease != "" && (q.id == "" || q.randomID) {
		l.add(leaseName{string(q.counterKey()), r.Lease})
	}
}

func (l *retriedLeases) add(name leaseName) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.set == nil {
		l.set = make(map[leaseName]struct{})
	}
	if len(l.set) == maxRetriedLeases {
		for victim := range l.set { // any: it is merely ended by RELEASE
			delete(l.set, victim)
			break
		}
	}
	l.set[name] = struct{}{}
}

// remove removes a lease, and reports whether it was there. So a second Release is a RELEASE and returns false, whereas
// SETTLE would reply 1 again.
func (l *retriedLeases) remove(name leaseName) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, ok := l.set[name]
	delete(l.set, name)
	return ok
}

// releaseOnServer ends a lease on the server.
func (c *Client) releaseOnServer(ctx context.Context, key, lease string) (bool, error) {
	if name := (leaseName{key, lease}); c.retriedLeases.remove(name) {
		ok, err := c.sendLeaseCommand(ctx, "SETTLE", key, lease, 0)
		if err == nil {
			return ok, nil
		}
		if _, replied := errors.AsType[redis.Error](err); !replied || errors.Is(err, ErrUnavailable) {
			c.retriedLeases.add(name) // the caller may try again
			return false, err
		}
		// The server is too old or out of memory, or the user lacks the right. RELEASE may work all the same.
	}
	return c.sendLeaseCommand(ctx, "RELEASE", key, lease)
}
