package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

// settlement is the final costs of a request, with an entry for each of its limits.
type settlement struct {
	identity
	entries []entry
	local   bool // mode Local may have receipts too

	reported map[string]int64 // costs that were given up, by key; a caller may try them again
}

func entriesOf(requests []Request) []entry {
	entries := make([]entry, len(requests))
	for i := range requests {
		entries[i] = entryOf(&requests[i].q)
	}
	return entries
}

func entryOf(q *question) entry {
	return entry{policy: q.policy, key: q.key, name: string(q.name()), cost: q.cost, estimate: q.cost, charge: unknownCharge, lease: q.isLease}
}

// pendingEntries returns a copy of the entries that need the server. Those with the same key become one, because the
// server has one receipt for them.
func (s *settlement) pendingEntries() (pending []*entry) {
	for _, e := range s.entries {
		if e.state == absent || e.state == final {
			continue
		}
		if at := slices.IndexFunc(pending, func(p *entry) bool { return p.name == e.name }); at >= 0 {
			pending[at].merge(&e)
		} else {
			e.identity = s.identity
			pending = append(pending, &e)
		}
	}
	return slices.DeleteFunc(pending, func(e *entry) bool { return !e.needsServer() })
}

// merge adds the amounts of another entry of the same key.
func (e *entry) merge(other *entry) {
	e.cost += other.cost
	e.estimate += other.estimate
	if e.charge == unknownCharge || other.charge == unknownCharge {
		e.charge = unknownCharge
	} else {
		e.charge += other.charge
	}
}

// markFinal notes that the cost under a key cannot change any more.
func (s *settlement) markFinal(name string) {
	for i := range s.entries {
		if s.entries[i].name == name {
			s.entries[i].state = final
		}
	}
}

// markReported notes that an entry is given up, and reports whether that is news.
func (s *settlement) markReported(e *entry) bool {
	if cost, ok := s.reported[e.name]; ok && cost == e.cost {
		return false
	}
	if s.reported == nil {
		s.reported = make(map[string]int64)
	}
	s.reported[e.name] = e.cost
	return true
}

// Settle sets the final costs of the request with that ID, which any process may have made with Reserve or the option
// ID. Each request has the policy, the key, and the final Cost; 0 cancels. For Throttle, Window and Leak the policy is "".
// Its tier does not matter, so tokens settles what tokens@pro has reserved.
//
// Unlike Reservation.Settle it queues nothing, so nil means that the server has the costs, and a job that stores its ID
// may then forget it. It retries for 10 s or until the deadline of ctx, also without Options.Retry. It ignores the
// cancellation of ctx and always makes one attempt, so that a caller who hangs up pays all the same.
//
// No failure mode applies. Errors: ErrUnavailable, after which it may be called again; ErrNoReceipt and ErrConflict, after
// which the other limits are settled; ErrUnsupported.
func (c *Client) Settle(ctx context.Context, id string, requests ...Request) error {
	if len(requests) == 0 || slices.ContainsFunc(requests, func(r Request) bool { return !r.q.plain() || r.q.ttl != 0 }) {
		return errors.New("client: Settle needs one request or more, with no option but Cost")
	}
	pending, err := c.beginSettlement(&settlement{identity: identity{id: id}, entries: entriesOf(requests), local: c.local != nil})
	if len(pending) == 0 {
		return err
	}
	window := paymentWindow
	if deadline, ok := ctx.Deadline(); ok {
		window = min(window, time.Until(deadline))
	}
	first := true
	o := c.retryUntilDecided(context.WithoutCancel(ctx), window, func(ctx context.Context) outcome {
		c.trySettle(ctx, pending, first)
		first = false
		return outcome{err: joinErrors(pending)}
	})
	return c.counts.rejected(o.err)
}

// joinErrors returns the error of an entry that is worth another attempt, or else those of all that have failed.
func joinErrors(entries []*entry) error {
	var errs []error
	for _, e := range entries {
		if errors.Is(e.err, ErrUnavailable) {
			return e.err
		}
		if e.needsServer() {
			errs = append(errs, e.err)
		}
	}
	return errors.Join(errs...)
}

// beginSettlement checks the costs, corrects the share of mode Local, and returns the entries for the server.
func (c *Client) beginSettlement(s *settlement) ([]*entry, error) {
	isInvalid := func(e *entry) bool { return e.cost < 0 || e.cost > limit.MaxUnits }
	for i := range s.entries {
		if isInvalid(&s.entries[i]) {
			return nil, errCost
		}
	}
	pending := s.pendingEntries()
	if slices.ContainsFunc(pending, isInvalid) {
		return nil, errCost
	}
	if s.local {
		err := c.local.settleLocally(s)
		if c.local.alone {
			return nil, err
		}
	}
	return pending, nil
}

// settleOrQueue makes one attempt, and queues the entries that an outage has left. Its errors are those that no retry
// cures.
func (c *Client) settleOrQueue(ctx context.Context, s *settlement) error {
	pending, err := c.beginSettlement(s)
	if len(pending) == 0 {
		return err
	}
	if !c.breaker.active() || c.queue.isClosed() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cmp.Or(c.timeout, tripTimeout))
		defer cancel()
		c.trySettle(ctx, pending, true)
	}
	var errs []error
	for _, e := range pending {
		if c.hasLostServer(e) {
			e.reason = UnsettledClosed
		}
		if e.reason != "" {
			errs = append(errs, e.err)
			if s.markReported(e) {
				c.reporter.report(e)
			}
			continue
		}
		if e.isPending() && !c.queue.add(e) {
			errs = append(errs, errClosed)
			continue
		}
		s.markFinal(e.name)
	}
	return c.counts.rejected(errors.Join(errs...))
}

// trySettle sends the commands of the entries until each is finished or has met an outage.
func (c *Client) trySettle(ctx context.Context, entries []*entry, first bool) {
	if first && c.trySettleTogether(ctx, entries) {
		return
	}
	// At once, or a shard that hangs would use up the time of the others.
	runAll(len(entries), func(i int) {
		e := entries[i]
		for advanced := true; advanced && e.isPending(); {
			advanced = e.applyOutcome(c.try(ctx, e.nextCommand()))
		}
	})
}

// trySettleTogether is the usual case, in which one SETTLE does for several limits. It reports false if each needs its
// own command, as after an error reply, which does not tell which entries were settled.
func (c *Client) trySettleTogether(ctx context.Context, entries []*entry) bool {
	if len(entries) == 1 || slices.ContainsFunc(entries, func(e *entry) bool { return e.nextStep() != settleStep }) {
		return false
	}
	args := []any{"SETTLE"}
	for _, e := range entries {
		args = append(args, e.name, e.id, e.cost)
	}
	o := c.try(ctx, args)
	known, _ := o.reply.([]any)
	if len(known) != len(entries) && !errors.Is(o.err, ErrUnavailable) {
		return false
	}
	for i, e := range entries {
		if o.err == nil {
			o.reply = known[i]
		}
		e.applyOutcome(o)
	}
	return true
}

// runAll calls f with 0 to n−1 concurrently, and waits.
func runAll(n int, f func(i int)) {
	var all sync.WaitGroup
	for i := 1; i < n; i++ {
		all.Go(func() { f(i) })
	}
	f(0)
	all.Wait()
}
