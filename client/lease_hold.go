package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// ErrLeaseLost means that Hold could not renew its lease, for example because the lease expired or was released.
// The context of Hold's work function is cancelled with this cause.
var ErrLeaseLost = errors.New("client: the lease is lost")

// minHeldTTL is the shortest TTL of a held lease, which is then renewed every millisecond.
const minHeldTTL = 3 * time.Millisecond

// maxUnconfirmedInterval bounds the time between renewals until one has succeeded. Until then, the lease may have a
// much shorter TTL than the client assumes, because the caller of Hold names the TTL. RENEW sets the assumed TTL.
const maxUnconfirmedInterval = time.Second

// A renewal that fails in an outage is retried after the lease's TTL divided by renewalRetryDivisor, and at the latest
// after maxRenewalRetryInterval.
const (
	renewalRetryDivisor     = 24
	maxRenewalRetryInterval = time.Second
)

// Hold keeps a lease alive while the work function runs. It renews the lease every third of ttl, and releases it
// when work returns or panics. The key has the same form as in Renew, and ttl is at least 3 ms. Until a renewal has
// succeeded, Hold waits at most a second to renew, because the lease may have been granted for less than ttl.
//
//	result, err := limits.Acquire(ctx, "reports", 3, 30*time.Second)
//	if err != nil || !result.Allowed {
//		return err
//	}
//	err = limits.Hold(ctx, "reports", result.Lease, 30*time.Second, report)
//
// If the lease is lost, work's context ends with the cause ErrLeaseLost, because others may then acquire its units.
// If the server cannot be reached, Hold tries again at least every second, and the lease is lost when ttl has passed
// since the last renewal.
//
// If the release fails, Hold logs that with log/slog and leaves the lease to expire. It queues nothing, because a late
// release could end a new lease with the same ID.
//
// Hold returns the error of work, joined with ErrLeaseLost if the lease was lost. If the lease ID is empty, as from
// a check that failed open, Hold just calls work.
//
// Under a policy, Lease also takes the lease. For the leases of a reservation, use Reservation.Hold, which leaves
// their release to Settle.
func (c *Client) Hold(ctx context.Context, key, lease string, ttl time.Duration, work func(context.Context) error) (err error) {
	if ttl < minHeldTTL {
		return errors.New("client: the ttl of Hold must be at least 3 ms")
	}
	if lease == "" {
		return work(ctx)
	}
	key = c.tiers.stripKnownTier(key)
	now := time.Now()
	keeper := c.newLeaseKeeper(ctx, new(atomic.Bool))
	keeper.startRenewals(newHeldLease(key, lease, ttl, now), now)
	defer func() {
		keeper.stopRenewals()
		if keeper.hasLostLease() {
			err = errors.Join(err, ErrLeaseLost)
		}
		if keeper.lostOwnLease.Load() {
			return
		}
		_, releaseErr := c.Release(context.WithoutCancel(ctx), key, lease)
		if releaseErr != nil {
			logUnreleasedLease("id", lease, "err", releaseErr)
		}
	}()
	return work(keeper.ctx)
}

// heldLease is a lease that a leaseKeeper can renew. Concurrent calls of Reservation.Hold share a heldLease.
type heldLease struct {
	key, id   string
	ttl       time.Duration
	expiry    atomic.Pointer[time.Time] // ttl after the start of the call that last granted or renewed the lease
	confirmed atomic.Bool               // a renewal has set ttl on the server, or is not permitted; until then, expiry may be too late
}

func newHeldLease(key, id string, ttl time.Duration, grantedAt time.Time) *heldLease {
	lease := &heldLease{key: key, id: id, ttl: ttl}
	lease.extendFrom(grantedAt)
	return lease
}

func (l *heldLease) extendFrom(sentAt time.Time) { l.expiry.Store(new(sentAt.Add(l.ttl))) }

func (l *heldLease) timeLeft() time.Duration { return time.Until(*l.expiry.Load()) }

// timeUntilRenewal returns the time until the next renewal is due, if the last attempt or the grant was at since.
func (l *heldLease) timeUntilRenewal(since time.Time) time.Duration {
	interval := l.ttl / 3
	if !l.confirmed.Load() {
		interval = min(interval, maxUnconfirmedInterval)
	}
	return interval - time.Since(since)
}

// timeUntilRetry is like timeUntilRenewal, after an attempt that has failed.
func (l *heldLease) timeUntilRetry(since time.Time) time.Duration {
	return min(l.ttl/renewalRetryDivisor, maxRenewalRetryInterval) - time.Since(since)
}

// leaseKeeper renews the leases of one call of Hold, and cancels the work's context if a lease is lost.
type leaseKeeper struct {
	client   *Client
	ctx      context.Context // the work's context; the renewals end with this context
	cancel   context.CancelCauseFunc
	released *atomic.Bool // set before the leases' owner releases them, so that a missing lease is not taken for lost
	loops    sync.WaitGroup

	lostOwnLease atomic.Bool // false if only an enclosing Hold has lost its lease
	onLost       func()      // called when lostOwnLease is set; may be nil
}

func (c *Client) newLeaseKeeper(ctx context.Context, released *atomic.Bool) *leaseKeeper {
	keeper := &leaseKeeper{client: c, released: released}
	keeper.ctx, keeper.cancel = context.WithCancelCause(ctx)
	return keeper
}

// startRenewals renews a lease in the background. The first interval begins at since.
func (k *leaseKeeper) startRenewals(lease *heldLease, since time.Time) {
	k.loops.Go(func() { k.renewLeaseLoop(lease, since) })
}

// stopRenewals cancels the work's context, and waits for the renewals to end.
func (k *leaseKeeper) stopRenewals() {
	k.cancel(nil)
	k.loops.Wait()
}

// renewLeaseLoop renews the lease until the work's context ends, or the lease is lost or released.
func (k *leaseKeeper) renewLeaseLoop(lease *heldLease, since time.Time) {
	expired := time.AfterFunc(lease.timeLeft(), k.markLeaseLost) // fires even while a renewal waits for its reply
	defer expired.Stop()
	due := time.NewTimer(lease.timeUntilRenewal(since))
	defer due.Stop()
	for {
		select {
		case <-k.ctx.Done():
			return
		case <-due.C:
		}
		if k.released.Load() {
			return
		}
		if lease.timeLeft() <= 0 { // both timers are due; a renewal now would only delay the return of Hold
			k.markLeaseLost()
			return
		}
		sentAt := time.Now()
		err := k.renewLease(lease, !lease.confirmed.Load()) // a loss ends k.ctx
		if errors.Is(err, ErrUnavailable) {
			due.Reset(lease.timeUntilRetry(sentAt))
		} else {
			due.Reset(lease.timeUntilRenewal(sentAt))
		}
		expired.Reset(lease.timeLeft())
	}
}

// renewLease renews the lease once, and returns the error of Client.Renew. The lease is lost if the lease no longer
// exists, if the server rejects the renewal, or if an outage has outlasted the lease.
//
// An early renewal is not needed yet if the TTL is as assumed. A missing permission then loses nothing, so that short
// work does not need the permission.
func (k *leaseKeeper) renewLease(lease *heldLease, early bool) error {
	sentAt := time.Now()
	renewed, err := k.client.Renew(k.ctx, lease.key, lease.id, truncateToMs(lease.ttl))
	if renewed {
		lease.extendFrom(sentAt)
	}
	excused := early && errors.Is(err, ErrNoPermission)
	if renewed || excused {
		lease.confirmed.Store(true)
	}
	mayExist := renewed || excused || errors.Is(err, ErrUnavailable)
	if !mayExist || lease.timeLeft() <= 0 {
		k.markLeaseLost()
	}
	return err
}

// markLeaseLost has no effect after the work's context has ended, because that also cancels a renewal in flight.
func (k *leaseKeeper) markLeaseLost() {
	if k.released.Load() || k.ctx.Err() != nil {
		return
	}
	first := !k.lostOwnLease.Swap(true)
	if first && k.onLost != nil {
		k.onLost()
	}
	k.cancel(ErrLeaseLost)
}

// hasLostLease reports whether this keeper, or the keeper of an enclosing Hold, has lost a lease.
func (k *leaseKeeper) hasLostLease() bool { return errors.Is(context.Cause(k.ctx), ErrLeaseLost) }

func truncateToMs(d time.Duration) time.Duration { return d.Truncate(time.Millisecond) }
