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
	Invalid          int64 // error replies other than outages, as for invalid arguments, a missing permission or full memory
	Late             int64 // attempts that timed out
	Failed           int64 // connection failures, and error replies that report an outage or a rejected password
	Skipped          int64 // not sent, because the circuit breaker was open
	Canceled         int64 // the caller gave up

	// Unknown counts the attempts that got no decision, but that the server may still have applied. Such a command
	// is resent only if it is idempotent, like a check with an ID.
	Unknown int64

	// Retried counts the attempts after the first of each call: see Options.Retry, Client.Settle and
	// Reservation.Settle.
	Retried int64
	// WithoutID is always 0, because every check that is retried has an ID.
	WithoutID int64
	// Stranded counts the final costs and cancellations that the client has given up on: see Options.OnUnsettled.
	// Leases that could not be released, and failed refunds of middleware, count too.
	Stranded int64
	// Queued is the number of final costs, cancellations and refunds now waiting for the server: see Options.MaxUnsettled.
	Queued int64

	// Undecided counts the checks for which the server was unavailable, in any Mode. Decisions by the server's own
	// failure mode are not counted.
	Undecided int64
	// Active reports whether the circuit breaker is open: see Options.Failures.
	Active bool

	// Loans holds the statistics of Options.Borrow.
	Loans borrow.Stats
}

type callCounts struct {
	allowed, denied, invalid, late, failed, skipped, canceled, unknown, undecided atomic.Int64

	retried atomic.Int64
}

// countResult counts r as allowed or denied if err is nil, and returns both unchanged.
func (n *callCounts) countResult(r Result, err error) (Result, error) {
	if err == nil {
		n.countDecision(r.Allowed)
	}
	return r, err
}

// countIfConflict counts an ErrConflict that is about to reach the caller, and returns err unchanged.
// classifyErrorReply does not count that error, because the client also provokes it on purpose.
func (n *callCounts) countIfConflict(err error) error {
	if errors.Is(err, ErrConflict) {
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
		Retried:  n.retried.Load(),
		Stranded: c.reporter.reported.Load(), Queued: int64(c.queue.countSettlements()),
		Undecided: n.undecided.Load(), Active: c.breaker.isOpen(),
	}
}
