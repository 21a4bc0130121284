package client

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// Unsettled is a final cost that the client has given up on. The request's estimate stays charged, or nothing is charged
// if a failure mode allowed it. See Options.OnUnsettled.
type Unsettled struct {
	Key    string // of the counter, as in SETTLE: policy:key, without a tier
	ID     string
	Cost   int64 // 0 for a cancellation
	Reason UnsettledReason
	Err    error // of the last attempt; nil if there was none

	// MaybeApplied says that an attempt has lost its reply, so the server may have the cost after all. It forgets a settled
	// ID after 30 s, and cannot confirm the cost after a longer outage.
	MaybeApplied bool
}

// UnsettledReason says why the client has given up on a cost.
type UnsettledReason string

// The reasons are those of the Python and Node packages.
const (
	UnsettledExpired   UnsettledReason = "expired"    // the receipt's TTL has passed
	UnsettledUnknown   UnsettledReason = "unknown"    // the server has no receipt, although the TTL has not passed
	UnsettledQueueFull UnsettledReason = "queue_full" // see Options.MaxUnsettled
	UnsettledClosed    UnsettledReason = "closed"     // the client was closed, or its embedded server has stopped
	UnsettledRejected  UnsettledReason = "rejected"   // by an error that no retry cures, such as ErrNoPermission
)

// reporter logs what is given up, and passes it to the callback. That has a goroutine of its own while there is a
// backlog, so it holds up neither callers nor the queue.
type reporter struct {
	callback   func(Unsettled) // may be nil
	maxBacklog int
	reported   atomic.Int64

	mu      sync.Mutex
	backlog []Unsettled
	idle    chan struct{} // closed when the goroutine ends; nil if there is none
}

func (r *reporter) report(e *entry) {
	if e.lease && errors.Is(e.err, ErrNoReceipt) { // it has ended by itself
		return
	}
	u := Unsettled{Key: e.name, ID: e.id, Cost: e.cost, Reason: e.reason, Err: e.err, MaybeApplied: e.maybeApplied}
	r.reported.Add(1)
	attrs := []any{"key", u.Key, "id", u.ID, "cost", u.Cost, "reason", string(u.Reason), "maybe_applied", u.MaybeApplied, "err", u.Err}
	if r.callback != nil && !r.schedule(u) {
		attrs = append(attrs, "callback", "skipped, because OnUnsettled is too slow")
	}
	slog.Error("stint: a cost is not settled", attrs...)
}

// schedule reports false if the backlog is full.
func (r *reporter) schedule(u Unsettled) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.backlog) >= r.maxBacklog {
		return false
	}
	r.backlog = append(r.backlog, u)
	if r.idle == nil {
		r.idle = make(chan struct{})
		go r.deliverBacklog()
	}
	return true
}

func (r *reporter) deliverBacklog() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.backlog) > 0 {
		u := r.backlog[0]
		r.backlog = r.backlog[1:]
		r.deliverUnlocked(u)
	}
	close(r.idle)
	r.backlog, r.idle = nil, nil
}

// deliverUnlocked gives up mu for the time of the callback.
func (r *reporter) deliverUnlocked(u Unsettled) {
	r.mu.Unlock()
	defer r.mu.Lock()
	defer func() {
		if p := recover(); p != nil {
			slog.Error("stint: OnUnsettled has panicked", "key", u.Key, "id", u.ID, "panic", p)
		}
	}()
	r.callback(u)
}

// awaitDelivery waits until the callback has had the backlog, but no longer than timeout.
func (r *reporter) awaitDelivery(timeout time.Duration) {
	r.mu.Lock()
	idle := r.idle
	r.mu.Unlock()
	if idle == nil {
		return
	}
	select {
	case <-idle:
	case <-time.After(timeout):
	}
}
