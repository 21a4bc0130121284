package client

import (
	"errors"
	"sync/atomic"

	"github.com/stint-dev/stint/client/borrow"
)

// Stats counts calls by their outcome, since the client was made. Late, Failed and Unknown count each attempt of a call
// that is retried.
type Stats struct {
	Allowed, Refused int64 // checks allowed and denied, by the server or from loans
	Invalid          int64 // the server's errors that are the caller's fault
	Late             int64 // no reply in time
	Failed           int64 // connection failures, and replies that the server cannot decide
	Skipped          int64 // not sent, because the circuit breaker was open
	Canceled         int64 // the caller gave up

	// Unknown counts the Late, Failed and Canceled calls that the server may still have applied. Such a call is
	// resent only if it is idempotent, as a check with an ID is.
	Unknown int64

	// Retried counts the attempts after the first of each call: see Options.Retry, Client.Settle and
	// Reservation.Settle.
	Retried int64
	// WithoutID counts the checks that had no ID and no retries in spite of Options.Retry, because the server or a
	// node of its cluster is too old. The client tries IDs again every 10 s.
	WithoutID int64
	// Stranded counts the final costs and cancellations that the client has given up on: see Options.OnUnsettled.
	// Leases that could not be released count too.
	Stranded int64
	// Queued is the number of final costs and cancellations now waiting for the server: see Options.MaxUnsettled.
	Queued int64

	// Undecided counts the checks to which the failure mode applied, including mode Error.
	Undecided int64
	// Active reports whether the circuit breaker is open: see Options.Failures.
	Active bool

	// Loans holds the statistics of Options.Borrow.
	Loans borrow.Stats
}

type callCounts struct {
	allowed, denied, invalid, late, failed, skipped, canceled, unknown, undecided atomic.Int64

	retried, withoutID atomic.Int64
}

// countResult counts r as allowed or denied if err is nil, and returns both unchanged.
func (n *callCounts) countResult(r Result, err error) (Result, error) {
	if err == nil {
		n.countDecision(r.Allowed)
	}
	return r, err
}

// countIfInvalid counts an ErrConflict or ErrUnsupported that is about to reach the caller, and returns err
// unchanged. classifyErrorReply does not count these errors, because the client also provokes them on purpose.
func (n *callCounts) countIfInvalid(err error) error {
	if errors.Is(err, ErrConflict) || errors.Is(err, ErrUnsupported) {
		n.invalid.Add(1)
	}
	return err
}

func (n *callCounts) countDecision(allowed bool) {
	if allowed {
		n.allowed.Add(1)
	} else {
		n.denied.Add(1)
	}
}

// Stats returns the counts so far.
func (c *Client) Stats() Stats {
	n := &c.counts
	var loans borrow.Stats
	if c.loans != nil {
		loans = c.loans.Stats()
	}
	return Stats{
		Allowed: n.allowed.Load() + loans.Allowed, Refused: n.denied.Load() + loans.Refused, Loans: loans, Invalid: n.invalid.Load(),
		Late: n.late.Load(), Failed: n.failed.Load(), Skipped: n.skipped.Load(),
		Canceled: n.canceled.Load(), Unknown: n.unknown.Load(),
		Retried: n.retried.Load(), WithoutID: n.withoutID.Load(),
		Stranded: c.reporter.reported.Load(), Queued: int64(c.queue.countSettlements()),
		Undecided: n.undecided.Load(), Active: c.breaker.isOpen(),
	}
}
