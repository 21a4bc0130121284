package client

import (
	"context"
	"errors"
	"sync"

	"github.com/redis/go-redis/v9"
)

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

// note adds the lease of a result, if the request needs that.
func (l *retriedLeases) note(o *outcome, q *question, r *Result) {
	if o.unknown && o.err == nil && r.Lease != "" && (q.id == "" || q.randomID) {
		l.add(leaseName{string(q.name()), r.Lease})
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

// take removes a lease, and reports whether it was there. So a second Release is a RELEASE and returns false, whereas
// SETTLE would reply 1 again.
func (l *retriedLeases) take(name leaseName) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, ok := l.set[name]
	delete(l.set, name)
	return ok
}

// release ends a lease on the server.
func (c *Client) release(ctx context.Context, key, lease string) (bool, error) {
	if name := (leaseName{key, lease}); c.retriedLeases.take(name) {
		ok, err := c.yes(ctx, "SETTLE", key, lease, 0)
		if err == nil {
			return ok, nil
		}
		if _, replied := errors.AsType[redis.Error](err); !replied || errors.Is(err, ErrUnavailable) {
			c.retriedLeases.add(name) // the caller may try again
			return false, err
		}
		// The server is too old or out of memory, or the user lacks the right. RELEASE may work all the same.
	}
	return c.yes(ctx, "RELEASE", key, lease)
}
