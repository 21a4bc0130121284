package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

// settleWindow is for how long SETTLE is sent again: longer than a failover, and well within the 30 s for which the
// server remembers it.
const settleWindow = 10 * time.Second

var errFailureMode = fmt.Errorf("%w: a failure mode of the server has answered", ErrUnavailable)

// settlement is the final costs of a request.
type settlement struct {
	id      string
	entries []entry
	expires time.Time // no receipt of the request expires earlier
	local   bool      // mode Local may have receipts too
	split   bool      // an attempt has been made, so the next has a SETTLE for each key

	// hurried bounds the retries as those of a check. Receipts are worth waiting for, and an outage makes no new ones.
	// But a failure mode allows any number of requests, and was chosen so that they need not wait.
	hurried bool
}

// entry is one limit of a settlement.
type entry struct {
	policy, key string
	name        string // policy:key
	cost        int64
	state       entryState
}

// entryState is what the server has of an entry.
type entryState uint8

const (
	charged   entryState = iota // a receipt or a lease, unless that has expired
	absent                      // nothing, and it needs nothing
	uncharged                   // nothing, although the request was allowed
	uncertain                   // an attempt may have been applied, or may still arrive
	raced                       // it may have been charged before another limit denied or failed
	optional                    // perhaps a receipt or a lease; nothing is lost if it has none
	leased                      // perhaps a lease, which is to end; any other charge stays
	confirmed                   // its final cost; the server forgets that after 30 s, so it is not sent again
)

func entriesOf(requests []Request) []entry {
	entries := make([]entry, len(requests))
	for i := range requests {
		q := &requests[i].q
		entries[i] = entry{policy: q.policy, key: q.key, name: string(q.name()), cost: q.cost}
	}
	return entries
}

// Settle sets the final costs of the request with that ID, which any process may have made with Reserve or the option
// ID. Each request has the policy, the key, and the final Cost; 0 cancels. For Throttle, Window and Leak the policy is "".
// Its tier does not matter, so tokens settles what tokens@pro has reserved.
//
// Settle retries for 10 s or until the deadline of ctx, also without Options.Retry. It ignores the cancellation of ctx
// and always makes one attempt, so that a caller who hangs up pays all the same.
//
// No failure mode applies. Errors: ErrUnavailable, after which it may be called again; ErrNoReceipt and ErrConflict, after
// which the other limits are settled; ErrUnsupported.
func (c *Client) Settle(ctx context.Context, id string, requests ...Request) error {
	if len(requests) == 0 || slices.ContainsFunc(requests, func(r Request) bool { return !r.q.plain() || r.q.ttl != 0 }) {
		return errors.New("client: Settle needs one request or more, with no option but Cost")
	}
	return c.sendSettlement(ctx, &settlement{id: id, entries: entriesOf(requests), local: c.local != nil})
}

func (c *Client) sendSettlement(ctx context.Context, s *settlement) error {
	if slices.ContainsFunc(s.entries, func(e entry) bool { return e.cost < 0 || e.cost > limit.MaxUnits }) {
		return errCost
	}
	if s.local {
		if err := c.local.settleLocally(s); c.local.alone {
			return err
		}
	}
	if !s.needsServer() {
		return nil
	}
	window := settleWindow
	if deadline, ok := ctx.Deadline(); ok {
		window = min(window, time.Until(deadline))
	}
	ctx = context.WithoutCancel(ctx)
	try := func(ctx context.Context) (any, verdict, error) {
		v, err := c.trySettle(ctx, s)
		return nil, v, err
	}
	if s.hurried {
		return c.counts.rejected(c.guarded(ctx, min(window, c.retry), try).err)
	}
	return c.counts.rejected(c.retryUntilDecided(ctx, window, try).err)
}

func (s *settlement) needsServer() bool { return slices.ContainsFunc(s.entries, entry.needsServer) }

func (e entry) needsServer() bool {
	return e.state != absent && e.state != confirmed && (e.state != uncharged || e.cost > 0)
}

// trySettle is one attempt. The states of the entries keep its progress.
func (c *Client) trySettle(ctx context.Context, s *settlement) (verdict, error) {
	batches := s.batches()
	s.split = true
	if len(batches) == 1 {
		return c.settleBatch(ctx, s, batches[0])
	}
	verdicts, errs := make([]verdict, len(batches)), make([]error, len(batches))
	var all sync.WaitGroup
	for i, batch := range batches { // at once, or a shard that hangs would use up the time of the others
		all.Go(func() { verdicts[i], errs[i] = c.settleBatch(ctx, s, batch) })
	}
	all.Wait()
	v := cmp.Or(verdicts...)
	if slices.Contains(verdicts, fine) { // an open breaker would stop the limits of the shards that are up
		v = fine
	}
	if i := slices.IndexFunc(errs, func(err error) bool { return errors.Is(err, ErrUnavailable) }); i >= 0 {
		return v, errs[i]
	}
	return v, errors.Join(errs...)
}

// batches groups the entries that need the server, one group for each SETTLE. Usually one command settles all. Once
// there has been a failure, each key gets its own, because an error reply does not tell which entries were settled.
// Entries with the same key stay together, because the server sums them.
func (s *settlement) batches() (batches [][]*entry) {
	split := s.split || slices.ContainsFunc(s.entries, func(e entry) bool { return e.state == uncertain || e.state == uncharged })
	for i := range s.entries {
		e := &s.entries[i]
		if !e.needsServer() {
			continue
		}
		if at := slices.IndexFunc(batches, func(b []*entry) bool { return !split || b[0].name == e.name }); at >= 0 {
			batches[at] = append(batches[at], e)
		} else {
			batches = append(batches, []*entry{e})
		}
	}
	return batches
}

// settleBatch prepares the entries, and sends one SETTLE for them.
func (c *Client) settleBatch(ctx context.Context, s *settlement, batch []*entry) (verdict, error) {
	args := []any{"SETTLE"}
	var sent []*entry
	var why error // such as a deleted policy, which matters only if there is no receipt
	for _, e := range batch {
		v, err := c.prepare(ctx, s, e)
		if errors.Is(err, ErrUnavailable) {
			return v, err
		}
		why = cmp.Or(why, err)
		if e.needsServer() {
			args, sent = append(args, e.name, s.id, e.cost), append(sent, e)
		}
	}
	if len(sent) == 0 {
		return fine, why
	}
	reply, v, err := c.try(ctx, args)
	if err != nil {
		return v, err
	}
	if len(sent) == 1 {
		reply = []any{reply}
	}
	_, known, err := integers(reply, 0, len(sent))
	if err != nil {
		return v, err
	}
	var missing []string
	for i, e := range sent {
		if known[i] == 1 {
			e.state = confirmed
		} else if e.state != optional {
			missing = append(missing, e.name)
		}
	}
	if missing != nil {
		return v, errors.Join(noReceipt(s.id, missing), why)
	}
	return v, nil
}

func noReceipt(id string, keys []string) error {
	return fmt.Errorf("client: %w: ID %q is unknown or has expired under %q", ErrNoReceipt, id, keys)
}

// prepare makes an entry ready for SETTLE if the server may have no receipt for it.
func (c *Client) prepare(ctx context.Context, s *settlement, e *entry) (verdict, error) {
	switch {
	case e.state == raced:
		return c.probe(ctx, s.id, e)
	case e.state == leased:
		_, v, err := c.try(ctx, []any{"RELEASE", e.name, s.id})
		if errors.Is(err, ErrUnavailable) {
			return v, err
		}
		e.state = absent // after any other error too: the key is of another algorithm
	case (e.state == uncertain || (e.state == uncharged && e.cost > 0)) && time.Now().Before(s.expires):
		// Later, a receipt may have come and gone, and the request would be charged twice.
		return c.claim(ctx, s, e)
	}
	return fine, nil
}

// claim makes sure that there is a receipt, by a request of cost 0. SETTLE can then charge the whole cost, and an
// attempt that arrives late is a conflict and charges nothing.
func (c *Client) claim(ctx context.Context, s *settlement, e *entry) (verdict, error) {
	// An entry is claimed once, so the receipt must last as long as the reservation. The lower bound leaves time for
	// the SETTLE of one that is about to expire.
	left := whole(time.Until(s.expires)) + time.Millisecond
	ttl := min(max(left, time.Duration(engine.DefaultReceiptTTL)), time.Duration(engine.MaxReceiptTTL))
	reply, v, err := c.try(ctx, []any{"LIMIT", e.policy, e.key, 0, "FORCE", "ID", s.id, "TTL", period(ttl)})
	if err == nil {
		_, err = e.reason(reply)
	}
	switch {
	case err == nil, errors.Is(err, ErrConflict):
		e.state = charged
	case strings.HasPrefix(err.Error(), "ERR option FORCE does not "): // a lease or a place in a queue is of no use afterwards
		e.state = optional
	default:
		return v, err
	}
	return v, nil
}

// probe finds out whether a denied request has been charged. Nearly always it has not, and SETTLE would count in the
// server's metric of lost receipts.
func (c *Client) probe(ctx context.Context, id string, e *entry) (verdict, error) {
	reply, v, err := c.try(ctx, []any{"LIMIT", e.policy, e.key, 0, "PEEK", "ID", id})
	var reason string
	if err == nil {
		reason, err = e.reason(reply)
	}
	if err == nil && isLease(reply) {
		_, v, err = c.try(ctx, []any{"RELEASE", e.name, id})
	}
	switch {
	case reason == "repeat", errors.Is(err, ErrConflict): // a conflict, unless the estimate was 0 too
		e.state, err = optional, nil
	case err == nil:
		e.state = absent
	}
	return v, err
}

// reason returns that of a decision in a reply of LIMIT.
func (e *entry) reason(reply any) (string, error) {
	r, err := (&question{policy: e.policy}).read(reply, 0)
	if byFailureMode(r.Reason) {
		err = errFailureMode
	}
	return r.Reason, err
}
