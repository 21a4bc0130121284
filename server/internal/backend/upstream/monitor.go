package upstream

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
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
		next := time.After(addJitter(pause))
		if n, p, err := s.findAvailableNode(pause); err == nil {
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

// addJitter randomizes a pause, so that sidecars do not all reconnect at once.
func addJitter(pause time.Duration) time.Duration { return pause/2 + rand.N(pause) }

// findAvailableNode requests the configuration from all addresses in parallel, and returns the first node that
// succeeds, with its reply. Only a node that can decide checks succeeds, and the leader is usually the fastest.
//
// The search fails once every address has failed. A frozen node takes controlTimeout to fail, and the other nodes
// may elect a leader meanwhile. So a failed address is asked again, with a backoff that starts at pause.
func (s *Store) findAvailableNode(pause time.Duration) (found *node, p *pollResult, err error) {
	type result struct {
		at  int
		p   *pollResult
		err error
	}
	nodes := make([]*node, len(s.o.Addrs)) // the latest attempt for each address
	results := make(chan result, len(nodes))
	defer func() {
		for _, n := range nodes {
			if n != nil && n != found {
				n.fail(errRetired)
			}
		}
	}()
	startAttempt := func(at int, delay time.Duration) bool {
		n := newNode(s.o.Addrs[at])
		n.ctx, n.fail = context.WithCancelCause(s.ctx)
		nodes[at] = n
		return s.spawn(func() {
			p, err := s.dialAndPoll(n, delay)
			results <- result{at: at, p: p, err: err}
		})
	}
	for at := range nodes {
		if !startAttempt(at, 0) {
			return nil, nil, errClosed
		}
	}
	failures := make([]string, len(nodes))
	pauses := slices.Repeat([]time.Duration{pause}, len(nodes))
	for {
		r := <-results
		if r.err == nil {
			return nodes[r.at], r.p, nil
		}
		failures[r.at] = nodes[r.at].wrapError(r.err).Error()
		if !slices.Contains(failures, "") {
			return nil, nil, errors.New(strings.Join(failures, "; "))
		}
		nodes[r.at].fail(errRetired)
		if !startAttempt(r.at, addJitter(pauses[r.at])) {
			return nil, nil, errClosed
		}
		pauses[r.at] = min(2*pauses[r.at], maxBackoff)
	}
}

// dialAndPoll waits for delay, opens the control connection of n, and requests the configuration.
func (s *Store) dialAndPoll(n *node, delay time.Duration) (p *pollResult, err error) {
	if delay > 0 {
		select {
		case <-time.After(delay):
		case <-n.ctx.Done():
			return nil, context.Cause(n.ctx)
		}
	}
	n.control, err = s.dialAndLogin(n, 0, resp.RESP2, max(s.o.Timeout, controlTimeout), func(reason error) { s.markNodeFailed(n, reason) })
	if err != nil {
		return nil, err
	}
	return s.pollConfig(n, false)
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
