package client

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine"
)

var errFailureMode = fmt.Errorf("%w: a failure mode of the server has answered", ErrUnavailable)

// lifetime bounds when the receipts of a request expire, on the monotonic clock. The bounds differ after a resend,
// because the client cannot tell which attempt has left the receipt.
type lifetime struct{ earliest, latest time.Time }

// identity is what the entries of one request share.
type identity struct {
	id       string
	randomID bool // the client has made id, so no other request has it
	expiry   lifetime

	reservedAt time.Time
}

// unknownCharge is the charge of a request that may or may not have been applied.
const unknownCharge = -1

// entry is the final cost of a request under one limit, and how far the server is from having it. It sends nothing
// itself: nextCommand says what to send, and applyOutcome takes the reply. Every command can be sent again.
type entry struct {
	identity
	policy, key string
	name        string // policy:key
	cost        int64
	estimate    int64
	charge      int64 // what is on the bill until a SETTLE is applied, or unknownCharge
	confirmed   bool  // the server has replied that it has charged the request
	lease       bool  // it is known to be a lease or a place in a leaky bucket, which are not billed
	state       entryState

	sent         step
	maybeApplied bool            // a SETTLE has lost its reply
	claimErr     error           // such as a deleted policy, which matters only if there is no receipt
	err          error           // of the last attempt
	reason       UnsettledReason // not empty once it is given up
}

// entryState is what the server has of an entry.
type entryState uint8

const (
	charged   entryState = iota // a receipt or a lease, unless that has expired
	absent                      // nothing, and it needs nothing
	uncharged                   // nothing, although the request was allowed
	uncertain                   // an attempt may have been applied, or may still arrive
	raced                       // it may have been charged before another limit denied or failed
	optional                    // perhaps a receipt or a lease; nothing is lost if it has none
	leased                      // perhaps a lease, which is to end; any other charge stays
	final                       // its final cost, or the queue has that; the server may forget it after 30 s, so it is not sent again
)

// step is a kind of command for an entry.
type step uint8

const (
	settleStep step = iota

	// claimStep makes sure that there is a receipt, by a request of cost 0. SETTLE can then charge the whole cost, and an
	// attempt that arrives late is a conflict and charges nothing.
	claimStep

	// probeStep finds out whether a denied request has been charged. Nearly always it has not, and SETTLE would count in
	// the server's metric of lost receipts.
	probeStep

	releaseStep
)

func (e *entry) needsServer() bool {
	if e.state == uncharged {
		return e.cost > 0
	}
	return e.state != absent && e.state != final
}

// isPending reports whether the entry has another command to send.
func (e *entry) isPending() bool { return e.reason == "" && e.needsServer() }

// setState sets what the server has after the check. granted is what its reply has allowed.
func (e *entry) setState(state entryState, granted int64) {
	e.state, e.confirmed = state, state == charged
	switch state {
	case charged:
		e.charge = granted
	case absent, uncharged:
		e.charge = 0
	default:
		e.charge = unknownCharge
	}
}

// changesBill reports whether the bill may be wrong without the entry.
func (e *entry) changesBill() bool { return !e.lease && e.cost != e.charge }

// unitsAtStake is by how much the bill is wrong without the entry.
func (e *entry) unitsAtStake() int64 {
	switch {
	case e.lease:
		return 0
	case e.charge == unknownCharge: // most likely a final cost has no charge, and a cancellation is for one
		return cmp.Or(e.cost, e.estimate)
	}
	return max(e.cost-e.charge, e.charge-e.cost)
}

// mayHaveExpired reports whether a receipt may have come and gone.
func (e *entry) mayHaveExpired() bool {
	return !e.expiry.earliest.IsZero() && !time.Now().Before(e.expiry.earliest)
}

func (e *entry) nextStep() step {
	switch e.state {
	case raced:
		return probeStep
	case leased:
		return releaseStep
	case uncertain, uncharged:
		if e.cost == 0 || !e.mayHaveExpired() { // otherwise the request could be charged twice
			return claimStep
		}
	}
	return settleStep
}

func (e *entry) nextCommand() []any {
	e.sent = e.nextStep()
	switch e.sent {
	case probeStep:
		return []any{"LIMIT", e.policy, e.key, 0, "PEEK", "ID", e.id}
	case releaseStep:
		return []any{"RELEASE", e.name, e.id}
	case claimStep:
		// An entry is claimed once, so the receipt must last as long as the reservation. The lower bound leaves time for
		// the SETTLE of one that is about to expire.
		left := whole(time.Until(e.expiry.latest)) + time.Millisecond
		ttl := min(max(left, time.Duration(engine.DefaultReceiptTTL)), time.Duration(engine.MaxReceiptTTL))
		return []any{"LIMIT", e.policy, e.key, 0, "FORCE", "ID", e.id, "TTL", period(ttl)}
	}
	return []any{"SETTLE", e.name, e.id, e.cost}
}

// applyOutcome takes the outcome of nextCommand. It reports false if that command has to be sent again.
func (e *entry) applyOutcome(o outcome) (advanced bool) {
	var row Result
	if o.err == nil && (e.sent == claimStep || e.sent == probeStep) {
		row, o.err = (&question{policy: e.policy}).read(o.reply, 0)
		if byFailureMode(row.Reason) {
			o.err = errFailureMode
		}
	}
	e.err = o.err
	if e.sent == settleStep && o.unknown {
		e.maybeApplied = true
	}
	needsMemory := e.sent == settleStep || e.cost > 0
	if errors.Is(o.err, ErrUnavailable) || (errors.Is(o.err, ErrOOM) && needsMemory) {
		return false
	}
	switch e.sent {
	case claimStep:
		e.applyClaim(&row, o.err)
	case probeStep:
		e.applyProbe(&row, &o)
	case releaseStep:
		e.state = absent // after an error too: the key is of another algorithm
	default:
		e.applySettle(&o)
	}
	return true
}

func (e *entry) applyClaim(row *Result, err error) {
	// A lease or a place in a queue is of no use afterwards.
	cannotForce := err != nil && strings.HasPrefix(err.Error(), "ERR option FORCE does not ")
	e.lease = e.lease || cannotForce
	if row.Allowed && !e.mayHaveExpired() { // no attempt has been charged, and none can be any more
		e.charge = 0
	}
	switch {
	case errors.Is(err, ErrConflict): // with the receipt of an attempt, whose amount the reply does not tell
		e.state, e.charge = charged, unknownCharge
	case cannotForce && e.state == uncharged && e.randomID:
		e.state = absent
	case cannotForce:
		e.state = optional
	case e.cost > 0:
		e.state, e.claimErr = charged, err
	case row.Allowed && e.randomID:
		// The claim's receipt stays open, so it stops a delayed attempt for the whole TTL. SETTLE may cut that to 30 s.
		e.finishWithoutReceipt()
	default:
		e.state = optional
	}
}

func (e *entry) applyProbe(row *Result, o *outcome) {
	switch {
	case o.err != nil, row.Reason == "repeat": // a receipt is a conflict, unless the estimate was 0 too
		e.state = optional
	case isLease(o.reply):
		e.state, e.lease = leased, true
	default:
		e.finishWithoutReceipt()
	}
}

func (e *entry) applySettle(o *outcome) {
	known, ok := o.reply.(int64)
	switch {
	case errors.Is(o.err, ErrConflict): // it is settled at another cost
		e.reason, e.charge = UnsettledRejected, unknownCharge
	case o.err != nil:
		e.reason = UnsettledRejected
	case !ok:
		e.reason, e.err = UnsettledRejected, errReply
	case known == 1:
		e.state = final
	case e.state == optional:
		e.finishWithoutReceipt()
	case e.claimErr != nil:
		e.reason, e.err = UnsettledRejected, errors.Join(noReceipt(e.id, e.name), e.claimErr)
	case e.mayHaveExpired():
		e.reason, e.err = UnsettledExpired, noReceipt(e.id, e.name)
	default:
		e.reason, e.err = UnsettledUnknown, noReceipt(e.id, e.name)
	}
}

// finishWithoutReceipt ends an entry for which the server has no receipt. That proves that nothing was charged only while
// a receipt would still live.
func (e *entry) finishWithoutReceipt() {
	if e.mayHaveExpired() {
		e.reason, e.err = UnsettledExpired, noReceipt(e.id, e.name)
		return
	}
	e.state = absent
}

func noReceipt(id string, keys ...string) error {
	return fmt.Errorf("client: %w: ID %q is unknown or has expired under %q", ErrNoReceipt, id, keys)
}
