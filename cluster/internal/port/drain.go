package port

import (
	"context"
	"errors"
	"maps"
)

var errDraining = errors.New("the node is stopping")

// Drain prepares Close, which leaves the outcome of calls in flight unknown. It asks the peers to send no more calls
// and to hang up once they have all replies, and waits for that until ctx ends. New connections are dropped.
//
// A peer before version 3 of the protocol ignores the request, and is served until ctx ends.
func (p *Port) Drain(ctx context.Context) {
	p.mu.Lock()
	p.draining = true
	callers := maps.Clone(p.callers)
	p.mu.Unlock()
	for out := range callers {
		out.add(0, kindDrain, nil)
	}
	for _, left := range callers {
		select {
		case <-left:
		case <-ctx.Done():
		}
	}
}

// addCaller registers an incoming connection for Drain, until remove is called.
func (p *Port) addCaller(out *outbox) (remove func()) {
	left := make(chan struct{})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.callers[out] = left
	if p.draining {
		out.add(0, kindDrain, nil)
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.callers, out)
		close(left)
	}
}
