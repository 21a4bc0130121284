package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

// ErrNoSlot means that Lease got no slot within its wait, so the work has not run.
var ErrNoSlot = errors.New("client: no slot is free")

// Lease takes a slot under a concurrency policy, and holds the slot while the work function runs. It renews the lease
// as Hold does, and releases the lease when work returns or panics. A release that fails in an outage is queued.
//
//	err := limits.Lease(ctx, "exports", "acme", time.Minute, export)
//
// If no slot is free, Lease waits for up to wait, and takes a freed slot within 300 ms. It also waits through an outage,
// overload and full memory. A wait of 0 or less tries once. Waiting never causes a ban.
//
// The callers of one Client that wait for the same key form a queue, of which only the first polls the server, at most
// 20 times a second. With more than 40 queues, each polls less often. There is no order between processes, but a process
// that keeps a key full for a second pauses for 150 ms. A command in flight is not interrupted, so if the server is
// silent, the call can outlast wait or a cancellation by Options.Timeout.
//
// Lease returns the error of work, joined with ErrLeaseLost if the lease was lost. If work has not run, the error is:
//
//   - ErrNoSlot at the end of the wait, or at once if waiting cannot help, as for a block that outlasts the wait
//   - ErrUnavailable, whatever Options.Mode is, if the server makes no decision until the end of the wait, or if the
//     client is closed
//   - the error of ctx, or an error of the request, such as ErrUnknownPolicy
//
// For an exempt key, and if shadow mode allows the request, work runs without a slot. So it does under the server's
// failure mode open, but only if the caller does not wait.
func (c *Client) Lease(ctx context.Context, policy, key string, wait time.Duration, work func(context.Context) error) error {
	request := slotRequest{client: c, name: slotName{policy, key}}
	if wait > 0 {
		request.deadline = time.Now().Add(wait)
	}
	grant, err := request.acquireSlot(ctx)
	if ended := contextError(ctx); ended != nil {
		if err == nil {
			request.releaseSlot(ctx, grant)
		}
		return ended
	}
	if err != nil {
		return err
	}
	defer request.releaseSlot(ctx, grant)
	if grant.lease == nil {
		return work(ctx)
	}
	return c.runWithRenewals(ctx, grant, work)
}

// contextError is like ctx.Err, but also reports a deadline that has just passed. A command times out at the same
// deadline, and may do so before the context's timer fires. The caller's deadline would then pass for an outage.
func contextError(ctx context.Context) error {
	deadline, ok := ctx.Deadline()
	if ok && !time.Now().Before(deadline) {
		return cmp.Or(ctx.Err(), context.DeadlineExceeded)
	}
	return ctx.Err()
}

func (c *Client) runWithRenewals(ctx context.Context, grant *slotCheck, work func(context.Context) error) error {
	if grant.lease.timeLeft() <= 0 { // the reply took longer than the TTL
		return ErrLeaseLost
	}
	keeper := c.newLeaseKeeper(ctx)
	keeper.startRenewals(grant.lease, grant.sentAt)
	defer keeper.stopRenewals()
	return keeper.runWork(ctx, work)
}

// slotRequest is one call of Lease.
type slotRequest struct {
	client   *Client
	name     slotName
	deadline time.Time // the end of the wait; zero if the caller does not wait
}

// slotCheck is what one check of a slotRequest holds on the server, or may hold.
type slotCheck struct {
	leaseName
	sentAt    time.Time  // the start of the last attempt
	lease     *heldLease // nil unless the reply granted a lease
	tookLast  bool       // the lease has filled the key
	uncertain bool       // an attempt with an unknown outcome may take a lease
	local     bool       // a node's failure mode local has decided
}

// slotDenial is the error of a denied check or peek.
type slotDenial struct {
	reason string
	final  bool      // waiting does not help
	until  time.Time // the end of a block or ban; zero if any release may end the denial
}

func (d slotDenial) Error() string { return fmt.Sprintf("%v (reason: %s)", ErrNoSlot, d.reason) }
func (slotDenial) Unwrap() error   { return ErrNoSlot }

// isNoSlot reports whether err is a denial that any release may end.
func isNoSlot(err error) bool {
	denial, ok := err.(slotDenial)
	return ok && !denial.final && denial.until.IsZero()
}

// acquireSlot returns an allowed check, which the caller must pass to releaseSlot.
func (r *slotRequest) acquireSlot(ctx context.Context) (*slotCheck, error) {
	if r.deadline.IsZero() {
		return r.checkOnce(ctx)
	}
	queue := r.client.slotQueues.joinIfPresent(r.name) // a caller that overtook the queue could starve the waiters
	if queue == nil {
		if err := r.sleepThroughPause(ctx); err != nil {
			return nil, err
		}
		grant, err := r.checkFirst(ctx)
		if contextError(ctx) != nil || !r.keepsWaitingAfter(err) {
			return grant, err
		}
		queue = r.client.slotQueues.join(r.name, &r.client.pollers, err)
	}
	defer r.client.slotQueues.leave(r.name, queue)
	grant, err := r.waitInQueue(ctx, queue)
	return grant, asUnavailable(err)
}

// checkFirst makes a waiter's first check. In a known outage it peeks before, so that waiters who come and go leave no
// releases in the settlement queue.
func (r *slotRequest) checkFirst(ctx context.Context) (*slotCheck, error) {
	if r.client.pollers.sawOutage() {
		if _, err := r.peekFreeSlots(ctx); errors.Is(err, ErrUnavailable) {
			return nil, err
		}
	}
	return r.checkOnce(ctx)
}

// sleepThroughPause waits until the pause after a streak has ended, or the caller's wait.
func (r *slotRequest) sleepThroughPause(ctx context.Context) error {
	err := r.client.sleep(ctx, min(r.client.streaks.pauseLeft(r.name), time.Until(r.deadline)))
	if err == errCheckAfterClose {
		return errClosed
	}
	return err
}

// keepsWaitingAfter reports whether err is a denial or an outage that may be over before the caller's deadline.
func (r *slotRequest) keepsWaitingAfter(err error) bool {
	if denial, ok := err.(slotDenial); ok {
		return !denial.final && denial.until.Before(r.deadline)
	}
	return r.client.mayEndByWaiting(err)
}

// checkOnce asks for a slot under a new ID. Neither a loan nor Options.Mode decides. After an error, the check holds
// nothing that is not queued for release.
func (r *slotRequest) checkOnce(ctx context.Context) (*slotCheck, error) {
	c := r.client
	q := checkParams{policy: r.name.policy, key: r.name.key, cost: 1, isLease: true}
	q.setRandomID(rand.Text())
	window := c.retryWindow(0)
	if !r.deadline.IsZero() {
		left := max(time.Until(r.deadline), time.Millisecond)
		MaxWait(left)(&q) // tells the server that the caller waits, so that a denial does not count towards a ban
		window = min(window, left)
		var p *poller
		ctx, p = c.pollers.newPoller(ctx)
		defer p.leave()
	}
	o := c.retryBehindBreaker(ctx, window, func(ctx context.Context) outcome {
		q.sentAt = time.Now()
		return c.attempt(ctx, q.commandArgs("LIMIT"))
	})

	check := &slotCheck{leaseName: leaseName{string(q.counterKey()), q.id}, sentAt: q.sentAt, uncertain: o.unknown}
	err := c.counts.countIfConflict(o.err)
	if errors.Is(err, ErrUnavailable) {
		c.counts.undecided.Add(1)
	}
	if err == nil {
		err = r.applyCheckReply(ctx, check, &q, &o)
	}
	if err != nil {
		r.releaseSlot(ctx, check)
		return nil, err
	}
	return check, nil
}

// applyCheckReply records in check what the server holds. It returns nil if the work may run.
func (r *slotRequest) applyCheckReply(ctx context.Context, check *slotCheck, q *checkParams, o *outcome) error {
	c := r.client
	result, err := c.handleCheckReply(q, o.reply, nil)
	if err != nil {
		return err
	}
	switch {
	case isFailureModeReason(result.Reason):
		check.uncertain = true // a node also applies its failure mode after it has lost the leader's reply
		check.local = result.Reason == "local"
	case result.Lease != "":
		check.lease = newHeldLease(check.key, check.id, max(result.ResetAfter, minHeldTTL), check.sentAt)
		check.uncertain = false
		check.tookLast = result.Remaining <= 0
		if check.tookLast {
			c.streaks.recordLastSlotTaken(r.name)
		}
		if o.unknown {
			c.retriedLeases.add(check.leaseName)
		}
	case result.Allowed && !isLeaseReply(o.reply):
		// Cancel the charge before returning, because a program may exit on this error.
		cancelled := c.attempt(context.WithoutCancel(ctx), []any{"SETTLE", check.key, check.id, 0})
		check.uncertain = cancelled.err != nil
	}
	return r.errorOfResult(&result, o.reply)
}

// peekFreeSlots returns how many callers a check would allow now. If none, it returns an error. A peek counts neither
// towards a ban nor in the statistics.
func (r *slotRequest) peekFreeSlots(ctx context.Context) (int64, error) {
	q := checkParams{policy: r.name.policy, key: r.name.key}
	q.applyOptions([]Option{Peek()})
	reply, _, err := r.client.do(ctx, q.commandArgs("LIMIT")...)
	if err != nil {
		return 0, err
	}
	result, err := q.parseReply(reply, 0)
	if err == nil {
		err = r.errorOfResult(&result, reply)
	}
	switch {
	case err != nil:
		return 0, err
	case result.Reason == "ok" || result.Reason == "local":
		return max(result.Remaining, 1), nil
	}
	return limit.MaxUnits, nil // an exemption and shadow mode allow every caller
}

// errorOfResult returns nil if the reply to a check or a peek lets the work run.
func (r *slotRequest) errorOfResult(result *Result, reply any) error {
	switch {
	case !isLeaseReply(reply) && !isFailureModeReason(result.Reason): // in an outage, a node may not know the algorithm
		return fmt.Errorf("client: policy %q is not a concurrency policy: use Limit or Reserve", r.name.policy)
	case result.Reason == "closed", result.Reason == "open" && !r.deadline.IsZero():
		return errFailureMode
	case result.Allowed:
		return nil
	}
	denial := slotDenial{reason: result.Reason, final: result.RetryAfter == Never}
	if result.Reason == "blocked" || result.Reason == "banned" {
		denial.until = time.Now().Add(result.RetryAfter)
	}
	return denial
}

// releaseSlot ends whatever a check holds or may hold, even if ctx has ended.
func (r *slotRequest) releaseSlot(ctx context.Context, check *slotCheck) {
	c := r.client
	if check.tookLast {
		c.streaks.recordLastSlotReleased(r.name)
	}
	if check.lease != nil { // also after a loss, because the server may still have the lease
		c.releaseOrQueue(context.WithoutCancel(ctx), r.name.policy, check.lease)
		c.slotQueues.noteRelease(r.name)
	}
	if check.local {
		c.releaseLocalLeases([]leaseName{check.leaseName})
	}
	if check.uncertain { // stateMaybeCharged sends SETTLE, which also rejects an attempt that is still in flight
		s := settlement{policy: r.name.policy, name: check.key, lease: true, state: stateMaybeCharged, id: check.id}
		s.expiry.latest = time.Now().Add(leaseWindow)
		c.queue.add(&s)
	}
}
