package direct

import (
	"context"
	"sync/atomic"
)

// Gate counts calls in flight, so that shutdown can wait for them. A decision made after the final flush would be
// lost.
type Gate struct {
	n     atomic.Int64 // calls in flight, plus gateClosed after Close
	empty chan struct{}
}

const gateClosed = 1 << 62

// Enter reports whether a call may begin. If so, it must end with Leave.
func (g *Gate) Enter() bool {
	for n := g.n.Load(); n < gateClosed; n = g.n.Load() {
		if g.n.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}

// Leave ends a call.
func (g *Gate) Leave() {
	if g.n.Add(-1) == gateClosed {
		close(g.empty)
	}
}

// Close rejects new calls and waits for the calls in flight. It must be called only once.
func (g *Gate) Close(ctx context.Context) error {
	if g.n.Add(gateClosed) == gateClosed {
		return nil
	}
	select {
	case <-g.empty:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
