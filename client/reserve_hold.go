package client

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Hold runs the work function with a context that ends, with the cause ErrLeaseLost, if the reservation loses a lease.
// Others may then take its slot. Unlike Client.Hold it releases nothing, even if work panics: call Settle or Cancel.
//
//	defer r.Cancel() // releases the leases after a panic
//	var tokens int64
//	err = r.Hold(ctx, func(ctx context.Context) (err error) {
//		tokens, err = generate(ctx, prompt)
//		return err
//	})
//	return errors.Join(err, r.Settle(ctx, tokens, 1))
//
// The leases are renewed until work returns, even after ctx has ended or the reservation's TTL has passed. Hold does
// not extend that TTL for the costs. Hold may be called again, also concurrently. If the reservation has no lease, as
// after a check that failed open, Hold just calls work.
//
// After a loss, Hold returns the error of work joined with ErrLeaseLost. In an outage, a lease is lost when its TTL has
// passed since the last renewal. If a lease is already lost, or its renewals have ended with the reservation's TTL or
// Client.Close, work is not called. Settle still sets the costs of the other limits after a loss, and returns
// ErrNoReceipt for a lease that the server no longer has.
//
// Settle and Cancel may be called while work runs. They end the renewals, even if they fail, and leave work's context
// alone. After either call, a new Hold returns ErrConflict without calling work. For a denied reservation, Hold returns
// ErrNoReceipt without calling work.
func (r *Reservation) Hold(ctx context.Context, work func(context.Context) error) error {
	switch {
	case r == nil || !r.Allowed:
		return errNotAllowed
	case r.released.Load():
		return fmt.Errorf("client: %w: the reservation is already settled or cancelled: call Hold first", ErrConflict)
	case r.leases == nil:
		return work(ctx)
	case !r.leases.addHolder():
		return ErrLeaseLost
	}
	defer r.leases.removeHolder()
	return r.leases.keeper.runWork(ctx, work)
}

// reservedLeases renews the leases of a reservation until their release, or until they have no holder left. Each
// running Hold is a holder. So is the reservation itself, until its TTL has passed or the client is closed.
type reservedLeases struct {
	keeper  *leaseKeeper
	endTerm context.CancelFunc // removes the reservation as a holder

	mu      sync.Mutex
	holders int
}

// startRenewals begins to renew the leases of an allowed reservation, one for each counter.
func (r *Reservation) startRenewals(ctx context.Context, ttl time.Duration) {
	var leases []*heldLease
	for i := range r.Each {
		result, key := &r.Each[i], r.bill.settlements[i].name
		if result.localLease != "" {
			r.localLeases = append(r.localLeases, leaseName{key, result.localLease})
		}
		recorded := slices.ContainsFunc(leases, func(lease *heldLease) bool { return lease.key == key })
		if result.Lease != "" && !recorded { // ResetAfter is the lease's TTL
			leases = append(leases, newHeldLease(key, result.Lease, max(result.ResetAfter, minHeldTTL), r.bill.reservedAt))
		}
	}
	if leases == nil {
		return
	}
	keeper := r.client.newLeaseKeeper(ctx)
	runConcurrently(len(leases), func(i int) {
		lease, since := leases[i], r.bill.reservedAt
		if lease.timeLeft() < lease.ttl/2 { // a retry may have taken the lease, so only the server knows its expiry
			since = time.Now()
			_, _ = keeper.renewLease(lease) // the keeper notes a loss
		}
		keeper.startRenewals(lease, since)
	})
	term, endTerm := context.WithTimeout(r.client.running, ttl)
	r.leases = &reservedLeases{keeper: keeper, endTerm: endTerm, holders: 1}
	context.AfterFunc(term, r.leases.removeHolder)
}

// endLeases stops the renewals, and releases the leases that a settlement does not reach. It does not wait for a
// renewal in flight, which a silent server would delay.
func (r *Reservation) endLeases() {
	first := !r.released.Swap(true)
	if first {
		r.client.releaseLocalLeases(r.localLeases)
	}
	if r.leases != nil {
		r.leases.keeper.stop()
		r.leases.endTerm()
	}
}

// addHolder reports false if a lease is lost, or is no longer renewed.
func (l *reservedLeases) addHolder() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holders == 0 || l.keeper.hasLostLease() {
		return false
	}
	l.holders++
	return true
}

func (l *reservedLeases) removeHolder() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holders--
	if l.holders == 0 {
		l.keeper.stop()
	}
}
