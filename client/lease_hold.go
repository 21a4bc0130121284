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
// when work returns or panics. The renewals go on after ctx has ended, because work may still be running. The key has
// the same form as in Renew, and ttl is at least 3 ms. Until a renewal has succeeded, Hold waits at most a second to
// renew, because the lease may have been granted for less than ttl.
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
// Under a policy, Lease also takes the lease. A reservation renews its leases by itself.
func (c *Client) Hold(ctx context.Context, key, lease string, ttl time.Duration, work func(context.Context) error) error {
	if ttl < minHeldTTL {
		return errors.New("client: the ttl of Hold must be at least 3 ms")
	}
	if lease == "" {
		return work(ctx)
	}
	key = c.tiers.stripKnownTier(key)
	now := time.Now()
	keeper := c.newLeaseKeeper(ctx)
	keeper.startRenewals(newHeldLease(key, lease, ttl, now), now)
	defer func() {
		keeper.stopRenewals()
		if keeper.hasLostLease() {
			return
		}
		_, releaseErr := c.Release(context.WithoutCancel(ctx), key, lease)
		if releaseErr != nil {
			logUnreleasedLease("id", lease, "err", releaseErr)
		}
	}()
	return keeper.runWork(ctx, work)
}

// heldLease is a lease that a leaseKeeper can renew.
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

// leaseKeeper renews leases until it is stopped, and notices their loss.
type leaseKeeper struct {
	client *Client
	loops  sync.WaitGroup

	renewing context.Context // the renewals end with this context
	stop     context.CancelFunc

	lost    context.Context // ends when the first lease is lost
	setLost context.CancelFunc
	onLost  func() // called before that; may be nil
	once    sync.Once
}

// newLeaseKeeper takes only the values of ctx. Work can outlast its context, and must keep its slot until it returns.
func (c *Client) newLeaseKeeper(ctx context.Context) *leaseKeeper {
	keeper := &leaseKeeper{client: c}
	keeper.renewing, keeper.stop = context.WithCancel(context.WithoutCancel(ctx))
	keeper.lost, keeper.setLost = context.WithCancel(context.Background())
	return keeper
}

// runWork calls work with a context that also ends if a lease is lost. It returns the error of work, joined with
// ErrLeaseLost if this keeper or the keeper of an enclosing call has lost a lease.
func (k *leaseKeeper) runWork(ctx context.Context, work func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stopWatching := context.AfterFunc(k.lost, func() { cancel(ErrLeaseLost) })
	defer stopWatching()
	err := work(ctx)
	if k.hasLostLease() || errors.Is(context.Cause(ctx), ErrLeaseLost) {
		return errors.Join(err, ErrLeaseLost)
	}
	return err
}

// startRenewals renews a lease in the background. The first interval begins at since.
func (k *leaseKeeper) startRenewals(lease *heldLease, since time.Time) {
	k.loops.Go(func() { k.renewLeaseLoop(lease, since) })
}

// stopRenewals ends the renewals, and waits for any that is in flight.
func (k *leaseKeeper) stopRenewals() {
	k.stop()
	k.loops.Wait()
}

// renewLeaseLoop renews the lease until the keeper is stopped or this lease is lost.
func (k *leaseKeeper) renewLeaseLoop(lease *heldLease, since time.Time) {
	expired := time.AfterFunc(lease.timeLeft(), k.markLeaseLost) // fires even while a renewal waits for its reply
	defer expired.Stop()
	due := time.NewTimer(lease.timeUntilRenewal(since))
	defer due.Stop()
	for {
		select {
		case <-k.renewing.Done():
			return
		case <-due.C:
		}
		if lease.timeLeft() <= 0 { // both timers are due; a renewal now would only delay the return of Hold
			k.markLeaseLost()
			return
		}
		sentAt := time.Now()
		held, err := k.renewLease(lease)
		if !held {
			return
		}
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
// The first renewal is not needed yet if the TTL is as assumed. A missing permission then loses nothing, so that short
// work does not need the permission.
func (k *leaseKeeper) renewLease(lease *heldLease) (held bool, err error) {
	sentAt := time.Now()
	renewed, err := k.client.Renew(k.renewing, lease.key, lease.id, truncateToMs(lease.ttl))
	if renewed {
		lease.extendFrom(sentAt)
	}
	excused := !lease.confirmed.Load() && errors.Is(err, ErrNoPermission)
	if renewed || excused {
		lease.confirmed.Store(true)
	}
	mayExist := renewed || excused || errors.Is(err, ErrUnavailable)
	held = mayExist && lease.timeLeft() > 0
	if !held {
		k.markLeaseLost()
	}
	return held, err
}

// markLeaseLost has no effect after the keeper is stopped, because the leases' owner may have released them.
func (k *leaseKeeper) markLeaseLost() {
	if k.renewing.Err() != nil {
		return
	}
	if k.onLost != nil {
		k.once.Do(k.onLost)
	}
	k.setLost()
}

func (k *leaseKeeper) hasLostLease() bool { return k.lost.Err() != nil }

func truncateToMs(d time.Duration) time.Duration { return d.Truncate(time.Millisecond) }
