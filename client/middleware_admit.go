package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/client/borrow"
	"github.com/stint-dev/stint/client/internal/admit"
	"github.com/stint-dev/stint/client/internal/conn"
	"github.com/stint-dev/stint/client/internal/reply"
	"github.com/stint-dev/stint/engine/slot"
)

// admitMargin is the safety margin in the receipt TTL of the middleware's CHECK. Without retries, that TTL is
// twice Options.Timeout plus admitMargin. The margin leaves time for the server's own resends, and for a
// cancellation.
const admitMargin = 5 * time.Second

// checkProbeInterval is how long the client stops sending CHECK after the server has denied the user that command.
const checkProbeInterval = 10 * time.Second

func init() {
	admit.Func = (*Client).admit
	admit.Hold = (*Client).holdRequestLease
	admit.Watch = func(c any, policy string) { c.(*Client).watchForMiddleware(policy) }
	admit.Shared = func(c any) *atomic.Value { return &c.(*Client).middleware }
}

// admit checks the limits of an HTTP request for package httplimit. admit.Func describes its results.
//
// If the request may not run, admit cancels any charges made under a request ID. If it may run, the charges stay,
// so that the limits that could be decided keep counting. If release is not nil, the caller must call it when the
// handler ends.
func (c *Client) admit(ctx context.Context, limits []admit.Limit) (all Result, each []Result, release func(), err error) {
	if !c.breaker.failsOpen.Load() && c.mayFailOpen(limits[0].Fail) {
		c.breaker.failsOpen.Store(true)
	}
	all, each, release, err = c.admitTogether(ctx, limits)
	if errors.Is(err, ErrUnknownPolicy) {
		return c.admitKnownLimits(ctx, limits, err)
	}
	return all, each, release, err
}

// admitTogether is like admit, but denies the request if a policy is unknown.
func (c *Client) admitTogether(ctx context.Context, limits []admit.Limit) (all Result, each []Result, release func(), err error) {
	var sentAt time.Time
	if c.loans != nil {
		sentAt = time.Now()
	}
	if len(c.nodes) == 0 && c.retry == 0 {
		all, each, err = c.admitInProcess(ctx, limits)
		release = c.localLeaseReleaser(&outcome{}, limits, each)
	} else {
		all, each, release, err = c.admitRemote(ctx, limits)
	}
	all.Allowed = all.Allowed || c.failsOpenOnError(err, limits)
	for i := 0; c.loans != nil && i < len(each); i++ {
		if l := &limits[i]; l.Address != "" && !each[i].Local {
			c.loans.Clear(&borrow.Key{Policy: l.Policy, From: l.Address}, sentAt, each[i].Reason)
		}
	}
	return all, each, release, err
}

// middlewareMode returns the mode for the checks of a middleware. If the middleware has its own failure mode, that
// is Error, so that the middleware can report the error. failsOpenOnError then decides.
func (c *Client) middlewareMode(fail admit.Fail) Mode {
	if fail != admit.FailUnset {
		return Error
	}
	return cmp.Or(c.mode, Policy)
}

// mayFailOpen reports whether a middleware can let a request run that the server has not decided.
func (c *Client) mayFailOpen(fail admit.Fail) bool {
	return fail == admit.FailOpen || c.middlewareMode(fail).failsOpen()
}

// limitFailsOpen reports whether l lets a request run that the server has not decided.
func (c *Client) limitFailsOpen(l *admit.Limit) bool {
	return l.Fail == admit.FailOpen || c.resolveMode(c.middlewareMode(l.Fail), l.Policy).failsOpen()
}

// failsOpenOnError reports whether a request may run although its check failed with err. That is the case for a
// server without memory if all limits fail open, and for an outage or overload under admit.FailOpen. An error that
// a request can provoke, such as an invalid cost, never fails open, because callers could use it to bypass the limit.
func (c *Client) failsOpenOnError(err error, limits []admit.Limit) bool {
	if errors.Is(err, ErrOOM) {
		return !slices.ContainsFunc(limits, func(l admit.Limit) bool { return !c.limitFailsOpen(&l) })
	}
	return limits[0].Fail == admit.FailOpen && errors.Is(err, ErrUnavailable) && !conn.IsAuthFailure(err)
}

// buildAdmissionRequests converts the middleware's limits to requests, and chooses between LIMIT and LIMITALL. id
// is the ID generated for their leases, or "" if no limit is marked as a concurrency limit (Running).
func (c *Client) buildAdmissionRequests(limits []admit.Limit) (command string, requests []Request, id string) {
	command, requests = "LIMIT", make([]Request, len(limits))
	for i, l := range limits {
		q := &requests[i].q
		q.policy, q.key, q.cost, q.address = l.Policy, l.Key, l.Cost, l.Address
		q.failMode = c.middlewareMode(l.Fail)
		if l.Running {
			if id == "" {
				id = rand.Text()
			}
			q.cost, q.isLease = 1, true
			if l.Held {
				q.cost = 0
			}
			q.setRandomID(id)
		}
	}
	if len(limits) > 1 || id != "" {
		command = "LIMITALL"
	}
	return command, requests, id
}

func (c *Client) admitInProcess(ctx context.Context, limits []admit.Limit) (all Result, each []Result, err error) {
	switch l := &limits[0]; {
	case len(limits) > 1 || l.Running:
		_, requests, _ := c.buildAdmissionRequests(limits)
		return c.LimitAll(ctx, requests...)
	case l.Address != "" && c.direct != nil:
		all, err = c.limitUnlessBlocked(ctx, l)
	case l.Cost == 1: // omit the default cost, because Options.Direct is faster without options
		all, err = c.limit(ctx, l.Policy, l.Key, c.middlewareMode(l.Fail), nil)
	default:
		all, err = c.limit(ctx, l.Policy, l.Key, c.middlewareMode(l.Fail), []Option{Cost(l.Cost)})
	}
	if err != nil {
		return Result{}, nil, err
	}
	return all, []Result{all}, nil
}

// limitUnlessBlocked is like Limit, but also checks whether the client address is blocked. It skips the fast path
// of Options.Direct, which does not support addresses.
func (c *Client) limitUnlessBlocked(ctx context.Context, l *admit.Limit) (Result, error) {
	q := checkParams{policy: l.Policy, key: l.Key, address: l.Address, cost: l.Cost, failMode: c.middlewareMode(l.Fail)}
	if c.loans != nil {
		if _, each := c.tryLimitAllFromLoans(ctx, []Request{{q}}); each != nil {
			return each[0], nil
		}
	}
	if l.Cost == 1 {
		return c.runCheck(ctx, "LIMIT", &q, nil)
	}
	return c.runCheck(ctx, "LIMIT", &q, []Option{Cost(l.Cost)})
}

func (c *Client) admitRemote(ctx context.Context, limits []admit.Limit) (all Result, each []Result, release func(), err error) {
	command, requests, id := c.buildAdmissionRequests(limits)
	if c.loans != nil {
		all, each = c.tryLimitAllFromLoans(ctx, requests)
	}
	sentAt, o := time.Now(), outcome{}
	if each == nil {
		o = c.sendAdmission(ctx, command, requests, id, limits[0].Fail)
		for i := range requests {
			requests[i].q.byCHECK = o.byCHECK
		}
		if o.rows == nil && o.err == nil { // a reply to LIMIT, which has no per-limit rows
			requests[0].q.sentAt = sentAt
			all, err = c.handleCheckReply(&requests[0].q, o.reply, nil)
			if err == nil {
				each = []Result{all}
			}
		} else {
			all, each, err = c.handleLimitAllReply(requests, sentAt, o.reply, o.err)
		}
	}
	if len(limits) == 1 && each != nil {
		all = each[0]
	}
	if !all.Allowed && !c.failsOpenOnError(err, limits) {
		c.cancelCheck(&o)
		return all, each, c.localLeaseReleaser(&o, limits, each), err
	}
	for i := range each {
		c.retriedLeases.addIfRetried(&o, &requests[i].q, &each[i])
	}
	return all, each, c.unrenewedLeaseReleaser(&o, limits, each), err
}

// sendAdmission sends LIMIT or LIMITALL. After an error that may have left some limits unenforced, it sends the
// request again as CHECK.
func (c *Client) sendAdmission(ctx context.Context, command string, requests []Request, id string, fail admit.Fail) (o outcome) {
	var ttl time.Duration // stays 0 with retries, whose requests have an ID and a TTL already
	if c.retry == 0 {
		ttl = truncateToMs(2*c.timeout) + admitMargin
	}
	// The first attempt gets request IDs only with retries. A receipt costs the server several times as much
	// as the check itself, and a sidecar cannot decide a request with an ID from its loans.
	if c.retry > 0 {
		o = c.checkWithIDs(ctx, command, requests, id)
	} else {
		o = c.sendCheck(ctx, 0, command, requests)
	}
	if !c.shouldResendAsCHECK(&o, fail) {
		return o
	}
	if o.unknown && slices.ContainsFunc(o.sent, func(r Request) bool { return r.q.id == "" }) {
		// The request may already be charged, so probe with a cost of 0. The probe still shows whether a limit
		// fails closed.
		probe := c.sendCHECK(ctx, withID(withTTL(asProbes(requests), ttl), rand.Text()))
		if probe.err == nil && probe.hasDeniedRow() {
			o.reply, o.rows, o.byCHECK, o.err = probe.reply, probe.rows, true, nil
		}
		// Use the probe to tell a failover from a shard that is down. In a pipeline shared with other calls,
		// INDETERMINATE can mean either. If a shard is down, go on to charge the request's other limits, or bursts
		// of requests would bypass them.
		shardIsDown := o.shared && reply.IsLostShard(o.err) && reply.IsLostShard(probe.err)
		if !shardIsDown || !spansSlots(o.sent) {
			return o
		}
	}
	if id == "" {
		id = rand.Text()
	}
	again := c.sendCHECK(ctx, withID(withTTL(o.sent, ttl), id))
	if errors.Is(again.err, ErrNoPermission) {
		return o
	}
	if o.unknown {
		again.unknown, again.sentAt, again.expiry.earliest = true, o.sentAt, o.expiry.earliest
	}
	return again
}

// shouldResendAsCHECK reports whether CHECK could still deny or charge a request after LIMIT or LIMITALL got an
// error reply.
func (c *Client) shouldResendAsCHECK(o *outcome, fail admit.Fail) bool {
	if !reply.IsError(o.err) || o.health == healthUnknown { // with healthUnknown, the open breaker may just be repeating an earlier call's error reply
		return false
	}
	if reply.KindOf(o.err) == reply.Indeterminate {
		return c.mayFailOpen(fail)
	}
	return errors.Is(o.err, ErrOOM) || (reply.IsLostShard(o.err) && spansSlots(o.sent))
}

// spansSlots reports whether the requests' keys are in different hash slots, and so possibly on different shards.
// If they are not, LIMITALL has already applied every limit's failure mode, and a CHECK would charge limits with
// FAIL local a second time.
func spansSlots(requests []Request) bool {
	first := slot.Of(requests[0].q.counterKey())
	return slices.ContainsFunc(requests[1:], func(r Request) bool { return slot.Of(r.q.counterKey()) != first })
}

// sendCHECK sends one CHECK for requests that share an ID, and converts the reply to LIMITALL's format. If the
// user lacks the permission, the error is ErrNoPermission, and CHECK is not tried again for checkProbeInterval.
func (c *Client) sendCHECK(ctx context.Context, requests []Request) outcome {
	if time.Since(c.epoch) < time.Duration(c.noCheckUntil.Load()) {
		return outcome{err: ErrNoPermission}
	}
	args := []any{"CHECK"}
	for i := range requests {
		q := &requests[i].q
		args = append(args, q.policy, q.key, q.cost)
	}
	ttl, sentAt := receiptTTL(requests), time.Now()
	args = mergeSharedOptions(requests).appendSharedOptions(append(args, "ID", requests[0].q.id))
	o := c.doWithRetries(ctx, 0, appendUnlessBlocked(args, firstAddress(requests))...)
	if errors.Is(o.err, ErrNoPermission) {
		c.noCheckUntil.Store(int64(time.Since(c.epoch) + checkProbeInterval))
		return outcome{err: ErrNoPermission}
	}
	o.sent, o.sentAt, o.expiry = requests, sentAt, expiryBounds{sentAt.Add(ttl), time.Now().Add(ttl)}
	o.partial = errors.Is(o.err, ErrOOM) && len(requests) > 1
	if o.err == nil {
		o.err = o.decodeCHECK()
	}
	return o
}

// decodeCHECK converts o.reply from CHECK's format to LIMITALL's.
func (o *outcome) decodeCHECK() error {
	fields, _ := o.reply.([]any)
	if len(fields) < 5 {
		return errUnexpectedReply
	}
	status, _ := fields[0].(int64)
	o.rows, _ = fields[4].([]any)
	if o.rows == nil {
		return errUnexpectedReply
	}
	allowed, firstDenied := int64(1), -1
	if status != http.StatusOK {
		allowed, firstDenied = 0, slices.IndexFunc(o.rows, rowDenies)
	}
	o.reply, o.byCHECK = []any{allowed, int64(firstDenied), fields[3], o.rows}, true
	if body, _ := fields[2].(string); status == http.StatusServiceUnavailable {
		var problem struct{ Code string }
		_ = json.Unmarshal([]byte(body), &problem) // the request is denied even if the body is malformed
		o.unknown = problem.Code == "outcome_unknown"
	}
	return nil
}

func (o *outcome) hasDeniedRow() bool { return slices.ContainsFunc(o.rows, rowDenies) }

func rowDenies(row any) bool {
	_, allowed, err := readIntegers(row, 1, 1)
	return err == nil && allowed[0] == 0
}

// withTTL returns a copy of requests with ttl set on each request that has no ID yet. Leases already have an ID,
// and are skipped on purpose: they need no TTL option.
func withTTL(requests []Request, ttl time.Duration) []Request {
	requests = slices.Clone(requests)
	for i := range requests {
		if q := &requests[i].q; q.id == "" {
			q.ttl = ttl
		}
	}
	return requests
}
