package direct

import (
	"context"
	"sync/atomic"
)

// Gate counts calls in flight, so that none is decided after the final flush and then forgotten.
type Gate struct {
	n     atomic.Int64 // plus gateClosed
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

// Close refuses new calls and waits for the others. It is called once.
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
