package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Hold renews the reservation's leases while the work function runs, so that long work keeps its slots under
// concurrency policies. Unlike Client.Hold it releases nothing, even if work panics: call Settle or Cancel.
//
//	defer r.Cancel() // releases the leases after a panic
//	var tokens int64
//	err = r.Hold(ctx, func(ctx context.Context) (err error) {
//		tokens, err = generate(ctx, prompt)
//		return err
//	})
//	return errors.Join(err, r.Settle(ctx, tokens, 1))
//
// Hold renews each lease before it calls work, and then every third of that lease's TTL, until work returns or ctx
// ends. If an outage fails a lease's first renewal, Hold retries at least every second until a renewal succeeds.
//
// Hold does not extend the reservation's TTL, and does not wait for Result.Delay. Hold may be called again, also
// concurrently. If the reservation has no lease, as after a check that failed open, Hold just calls work.
//
// If a lease is lost, work's context ends with the cause ErrLeaseLost, and Hold returns the error of work joined with
// ErrLeaseLost. In an outage, a lease is lost when its TTL has passed since the last renewal. If a lease is lost
// before work starts, work is not called. Settle still sets the costs of the other limits after a loss, and returns
// ErrNoReceipt for a lease that the server no longer has.
//
// Settle and Cancel may be called while work runs. They end the renewals, even if they fail, and leave work's context
// alone. After either call, a new Hold returns ErrConflict without calling work. For a denied reservation, Hold returns
// ErrNoReceipt without calling work.
func (r *Reservation) Hold(ctx context.Context, work func(context.Context) error) (err error) {
	switch {
	case r == nil || !r.Allowed:
		return errNotAllowed
	case r.released.Load():
		return fmt.Errorf("client: %w: the reservation is already settled or cancelled: call Hold first", ErrConflict)
	case len(r.leases) == 0:
		return work(ctx)
	}
	keeper := r.client.newLeaseKeeper(ctx, &r.released)
	defer func() {
		keeper.stopRenewals()
		if keeper.hasLostLease() {
			err = errors.Join(err, ErrLeaseLost)
		}
	}()
	// Renew first, because only the server knows how long a lease has left. Hold may be called late, and a retry
	// of Reserve may have taken the lease long after the first attempt.
	errs := make([]error, len(r.leases))
	runConcurrently(len(r.leases), func(i int) {
		sentAt := time.Now()
		errs[i] = keeper.renewLease(r.leases[i], false)
		keeper.startRenewals(r.leases[i], sentAt)
	})
	if keeper.hasLostLease() {
		// The loss has cancelled the other leases' renewals, which must not look like a cancellation by the caller.
		return errors.Join(slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, context.Canceled) })...)
	}
	return work(keeper.ctx)
}

// recordLeases notes the leases of an allowed reservation for Hold. ResetAfter is a lease's TTL.
func (r *Reservation) recordLeases() {
	for i := range r.Each {
		result, key := &r.Each[i], r.bill.settlements[i].name
		recorded := slices.ContainsFunc(r.leases, func(lease *heldLease) bool { return lease.key == key })
		if result.Lease != "" && !recorded {
			ttl := max(result.ResetAfter, minHeldTTL)
			r.leases = append(r.leases, newHeldLease(key, result.Lease, ttl, r.bill.reservedAt))
		}
	}
}
