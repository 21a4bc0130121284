package upstream

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// Backoff and timeout of the search for an available node.
const (
	minBackoff = 50 * time.Millisecond // initial time between the starts of two searches; doubles on failure
	maxBackoff = time.Second
	// controlTimeout is the minimum timeout for a search and for POLICY LIST, whose reply may be several megabytes.
	controlTimeout = 3 * time.Second
)

// route identifies the node that currently receives requests. It is immutable, and is replaced as a whole.
type route struct {
	node      *node         // nil if no node is available
	err       error         // why node is nil
	waitUntil time.Time     // requests wait for a node until this time, and then fail fast
	replaced  chan struct{} // closed when the route is replaced
}

// swapRoute makes next the current route, unless s.route no longer points to old.
func (s *Store) swapRoute(old *route, next route) {
	next.replaced = make(chan struct{})
	if s.route.CompareAndSwap(old, &next) {
		close(old.replaced)
	}
}

// waitForNode returns the current node. After a node fails, it waits for the first attempt to find a replacement.
// If that attempt fails too, it returns an error at once, so that an outage does not cost every request a timeout.
func (s *Store) waitForNode(deadline time.Time) (*node, error) {
	for {
		r := s.route.Load()
		if r.node != nil {
			return r.node, nil
		}
		wait := min(time.Until(r.waitUntil), time.Until(deadline))
		if wait <= 0 {
			return nil, r.err
		}
		select {
		case <-r.replaced:
		case <-time.After(wait):
		}
	}
}

// markNodeFailed stops sending requests to n. Requests in flight still get their replies.
func (s *Store) markNodeFailed(n *node, reason error) {
	if r := s.route.Load(); r.node == n {
		s.swapRoute(r, route{err: n.wrapError(reason), waitUntil: time.Now().Add(s.o.Timeout)})
	}
	n.fail(reason)
}

// monitorLoop finds an available node, polls its configuration until the node fails, and then finds the next one.
func (s *Store) monitorLoop() {
	logged := time.Time{}
	for pause := minBackoff; ; {
		next := time.After(pause/2 + rand.N(pause)) // jitter, so that sidecars do not all reconnect at once
		if n, p, err := s.findAvailableNode(); err == nil {
			s.applyPollResult(p)
			s.connects.Add(1)
			s.swapRoute(s.route.Load(), route{node: n})
			s.o.Log.Info("connected to the upstream", "node", n.addr)
			s.markNodeFailed(n, s.pollUntilFailure(n))
			pause, logged = minBackoff, (time.Time{})
			if s.ctx.Err() == nil {
				s.o.Log.Warn("a node of the upstream has failed; the sidecar is looking for an available node", "node", n.addr, "error", context.Cause(n.ctx))
			}
		} else if s.ctx.Err() == nil {
			s.swapRoute(s.route.Load(), route{err: err})
			pause = min(2*pause, maxBackoff)
			if time.Since(logged) >= recentWindow {
				s.o.Log.Error("no node of the upstream answers, so failure modes apply; this is logged once a minute", "error", err)
				logged = time.Now()
			}
		}
		select {
		case <-next:
		case <-s.ctx.Done():
			s.swapRoute(s.route.Load(), route{err: errClosed})
			return
		}
	}
}

// findAvailableNode requests the configuration from all addresses in parallel, and returns the first node that
// succeeds, with its reply. Only a node that can decide checks succeeds, and the leader is usually the fastest.
func (s *Store) findAvailableNode() (found *node, p *pollResult, err error) {
	type result struct {
		at  int
		p   *pollResult
		err error
	}
	nodes, results := make([]*node, len(s.o.Addrs)), make(chan result, len(s.o.Addrs))
	for i, addr := range s.o.Addrs {
		n := newNode(addr)
		n.ctx, n.fail = context.WithCancelCause(s.ctx)
		nodes[i] = n
		defer func() {
			if n != found {
				n.fail(errRetired)
			}
		}()
		started := s.spawn(func() {
			r := result{at: i}
			n.control, r.err = s.dialAndLogin(n, 0, resp.RESP2, max(s.o.Timeout, controlTimeout), func(reason error) { s.markNodeFailed(n, reason) })
			if r.err == nil {
				r.p, r.err = s.pollConfig(n, false)
			}
			results <- r
		})
		if !started {
			return nil, nil, errClosed
		}
	}
	failures := make([]string, len(nodes))
	for range nodes {
		r := <-results
		if r.err == nil {
			return nodes[r.at], r.p, nil
		}
		failures[r.at] = nodes[r.at].wrapError(r.err).Error()
	}
	return nil, nil, errors.New(strings.Join(failures, "; "))
}

// pollUntilFailure keeps the configuration up to date until n fails. Polling detects a failure even when there is
// no client traffic.
func (s *Store) pollUntilFailure(n *node) error {
	for {
		select {
		case <-n.ctx.Done():
			return context.Cause(n.ctx)
		case <-n.control.closed:
			return n.control.closeReason()
		case <-time.After(pollInterval):
		}
		var p *pollResult
		var err error
		done := make(chan struct{})
		poll := func() {
			defer close(done)
			if p, err = s.pollConfig(n, true); err == nil {
				err = s.checkNodeHealth(n)
			}
		}
		if !s.spawn(poll) {
			return errClosed
		}
		select {
		case <-n.ctx.Done(): // the node was marked as failed or the store was closed; do not wait for the poll
			return context.Cause(n.ctx)
		case <-done:
		}
		if err != nil {
			return err
		}
		s.applyPollResult(p)
	}
}
