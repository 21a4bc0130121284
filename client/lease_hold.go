package client

import (
	"context"
	"errors"
	"time"
)

// ErrLeaseLost means that Hold could not renew its lease, for example because the lease expired or was released.
// The context of Hold's work function is cancelled with this cause.
var ErrLeaseLost = errors.New("client: the lease is lost")

// Hold keeps a lease alive while the work function runs. It renews the lease every third of ttl, and releases it
// when work returns or panics. The key has the same form as in Renew, and ttl is at least 3 ms.
//
//	result, err := limits.Acquire(ctx, "reports", 3, 30*time.Second)
//	if err != nil || !result.Allowed {
//		return err
//	}
//	err = limits.Hold(ctx, "reports", result.Lease, 30*time.Second, report)
//
// If the lease is lost, work's context ends with the cause ErrLeaseLost, because others may then acquire its units.
// If the server cannot be reached, Hold keeps trying, and the lease is lost when ttl has passed since the last
// renewal.
//
// Hold returns the error of work, joined with ErrLeaseLost if the lease was lost. If the lease ID is empty, as from
// a check that failed open, Hold just calls work.
func (c *Client) Hold(ctx context.Context, key, lease string, ttl time.Duration, work func(context.Context) error) (err error) {
	if ttl < 3*time.Millisecond {
		return errors.New("client: the ttl of Hold must be at least 3 ms")
	}
	if lease == "" {
		return work(ctx)
	}
	key = c.tiers.stripKnownTier(key)
	held, lose := context.WithCancelCause(ctx)
	renewed := make(chan struct{})
	go func() {
		defer close(renewed)
		c.renewLeaseLoop(held, key, lease, ttl, lose)
	}()
	defer func() {
		lose(nil)
		<-renewed
		if errors.Is(context.Cause(held), ErrLeaseLost) {
			err = errors.Join(err, ErrLeaseLost)
			return
		}
		// Release the lease even if ctx is cancelled. If Release fails, the lease expires by itself.
		_, _ = c.Release(context.WithoutCancel(ctx), key, lease)
	}()
	return work(held)
}

// renewLeaseLoop renews the lease until ctx ends or the lease is lost.
func (c *Client) renewLeaseLoop(ctx context.Context, key, lease string, ttl time.Duration, lose context.CancelCauseFunc) {
	over := time.AfterFunc(ttl, func() { lose(ErrLeaseLost) })
	defer over.Stop()
	tick := time.NewTicker(ttl / 3)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		began := time.Now()
		ok, err := c.Renew(ctx, key, lease, truncateToMs(ttl))
		switch {
		case ctx.Err() != nil:
			return
		case ok:
			over.Reset(ttl - time.Since(began))
		case !errors.Is(err, ErrUnavailable): // the lease no longer exists (err is nil), or the renewal was rejected
			lose(ErrLeaseLost)
			return
		}
	}
}

func truncateToMs(d time.Duration) time.Duration { return d.Truncate(time.Millisecond) }
