package client

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/stint-dev/stint/client/internal/reply"
	"github.com/stint-dev/stint/engine"
)

var errFailureMode = fmt.Errorf("%w: a failure mode of the server has answered", ErrUnavailable)

// expiryBounds bounds when the receipts of a request expire, on the monotonic clock. The bounds differ after a resend,
// because the client cannot tell which attempt has left the receipt.
type expiryBounds struct{ earliest, latest time.Time }

// requestIdentity is what the settlements of one request share.
type requestIdentity struct {
	id       string
	randomID bool // the client has made id, so no other request has it
	expiry   expiryBounds

	reservedAt time.Time
}

// unknownCharge is the charge of a request that may or may not have been applied.
const unknownCharge = -1

// settlement is the final cost of a request under one limit, and how far the server is from having it. It sends nothing
// itself: nextCommand says what to send, and applyOutcome takes the reply. Every command can be sent again.
// Its rules are those of testdata/settlement.json, which the Python and Node packages run too.
type settlement struct {
	requestIdentity
	policy, key string
	name        string // policy:key
	cost        int64
	estimate    int64
	charged     int64 // what is on the bill until a SETTLE is applied, or unknownCharge
	atMost      bool  // the server may have charged less than the estimate
	lease       bool  // it is known to be a lease or a place in a leaky bucket, which are not billed
	state       settlementState

	sent      settlementStep
	lostReply bool            // of a SETTLE
	claimErr  error           // such as a deleted policy, which matters only if there is no receipt
	err       error           // of the last attempt
	reason    UnsettledReason // not empty once it is given up
}

// settlementState is what the server has of a settlement.
type settlementState uint8

const (
	stateCharged          settlementState = iota // a receipt or a lease, unless that has expired
	stateAbsent                                  // nothing, and it needs nothing
	stateUncharged                               // nothing, although the request was allowed
	stateUncertain                               // an attempt may have been applied, or may still arrive
	stateRaced                                   // it may have been charged before another limit denied or failed
	stateMaybeCharged                            // perhaps a receipt or a lease; nothing is lost if it has none
	stateMaybeLeased                             // perhaps a lease, which is to end; any other charge stays
	stateUnknownAlgorithm                        // the same, if the policy limits concurrency
	stateFinal                                   // its final cost, or the queue has that; the server may forget it after 30 s, so it is not sent again
)

// settlementStep is a kind of command for a settlement.
type settlementStep uint8

const (
	settleStep settlementStep = iota

	// claimStep makes sure that there is a receipt, by a request of cost 0. SETTLE can then charge the whole cost, and an
	// attempt that arrives late is a conflict and charges nothing.
	claimStep

	// probeStep finds out whether a denied request has been charged. Nearly always it has not, and SETTLE would count in
	// the server's metric of lost receipts.
	probeStep

	// peekStep finds out whether the policy limits concurrency. Under any other, RELEASE would drop the receipt, and a
	// delayed attempt would be charged again.
	peekStep

	releaseStep
)

func (s *settlement) needsServer() bool {
	if s.state == stateUncharged {
		return s.cost > 0
	}
	return s.state != stateAbsent && s.state != stateFinal
}

// isPending reports whether the settlement has another command to send.
func (s *settlement) isPending() bool { return s.reason == "" && s.needsServer() }

// setState sets what the server has after the check. granted is what its reply has allowed.
func (s *settlement) setState(state settlementState, granted int64) {
	s.state = state
	switch state {
	case stateCharged:
		s.charged = granted
	case stateAbsent, stateUncharged:
		s.charged = 0
	default:
		s.charged = unknownCharge
	}
}

// changesBill reports whether the bill may be wrong without the settlement.
func (s *settlement) changesBill() bool { return !s.lease && s.cost != s.charged }

// maybeApplied reports whether the bill may be right already. A request that is cancelled may never have been charged.
func (s *settlement) maybeApplied() bool {
	return s.lostReply || (s.cost == 0 && s.charged == unknownCharge)
}

// unitsAtStake is by how much the bill is wrong without the settlement.
func (s *settlement) unitsAtStake() int64 {
	switch {
	case s.lease:
		return 0
	case s.charged == unknownCharge: // most likely a final cost has no charge, and a cancellation is for one
		return cmp.Or(s.cost, s.estimate)
	}
	return max(s.cost-s.charged, s.charged-s.cost)
}

// mayHaveExpired reports whether a receipt may have come and gone.
func (s *settlement) mayHaveExpired() bool {
	return !s.expiry.earliest.IsZero() && !time.Now().Before(s.expiry.earliest)
}

func (s *settlement) nextStep() settlementStep {
	switch s.state {
	case stateRaced:
		return probeStep
	case stateUnknownAlgorithm:
		return peekStep
	case stateMaybeLeased:
		return releaseStep
	case stateUncertain, stateUncharged:
		if s.cost == 0 || !s.mayHaveExpired() { // otherwise the request could be charged twice
			return claimStep
		}
	}
	return settleStep
}

func (s *settlement) nextCommand() []any {
	s.sent = s.nextStep()
	switch s.sent {
	case probeStep:
		return []any{"LIMIT", s.policy, s.key, 0, "PEEK", "ID", s.id}
	case peekStep:
		return []any{"LIMIT", s.policy, s.key, 0, "PEEK"}
	case releaseStep:
		return []any{"RELEASE", s.name, s.id}
	case claimStep:
		// A settlement is claimed once, so the receipt must last as long as the reservation. The lower bound leaves time for
		// the SETTLE of one that is about to expire.
		left := truncateToMs(time.Until(s.expiry.latest)) + time.Millisecond
		ttl := min(max(left, time.Duration(engine.DefaultReceiptTTL)), time.Duration(engine.MaxReceiptTTL))
		return []any{"LIMIT", s.policy, s.key, 0, "FORCE", "ID", s.id, "TTL", formatDuration(ttl)}
	}
	return []any{"SETTLE", s.name, s.id, s.cost}
}

// applyOutcome takes the outcome of nextCommand. It reports false if that command has to be sent again.
func (s *settlement) applyOutcome(o outcome) (advanced bool) {
	var result Result
	if o.err == nil && s.sent != settleStep && s.sent != releaseStep {
		result, o.err = (&question{policy: s.policy}).parseReply(o.reply, 0)
		if isFailureModeReason(result.Reason) {
			o.err = errFailureMode
		}
	}
	s.err = o.err
	if s.sent == settleStep && o.unknown {
		s.lostReply = true
	}
	if isRecoverable(o.err) {
		return false
	}
	switch s.sent {
	case claimStep:
		s.applyClaim(&result, o.err)
	case probeStep:
		s.applyProbe(&result, &o)
	case peekStep:
		s.state = stateMaybeLeased
		if o.err == nil && !isLeaseReply(o.reply) {
			s.state = stateAbsent
		}
	case releaseStep:
		s.state = stateAbsent // after an error too: the key is of another algorithm, or the user takes no leases
	default:
		s.applySettle(&o)
	}
	return true
}

func (s *settlement) applyClaim(row *Result, err error) {
	switch kind := reply.KindOf(err); {
	case row.Allowed:
		s.applyAllowedClaim()
	case kind == reply.IDUsed && s.randomID && !s.atMost:
		s.setState(stateCharged, s.estimate)
	case errors.Is(err, ErrConflict): // the reply does not tell the receipt's amount
		s.setState(stateCharged, unknownCharge)
	case kind == reply.CannotForce && s.state == stateUncharged && s.randomID:
		s.state = stateAbsent
	case kind == reply.CannotForce: // a lease or a place in a queue is of no use afterwards
		s.state = stateMaybeCharged
		s.lease = true
	case s.cost > 0:
		s.state = stateCharged
		s.claimErr = err
	default:
		s.state = stateMaybeCharged
	}
}

// applyAllowedClaim handles a claim that has found no receipt of an attempt.
func (s *settlement) applyAllowedClaim() {
	if s.charged == unknownCharge && s.mayHaveExpired() { // SETTLE could charge the request a second time
		s.giveUp(UnsettledExpired, noReceiptError(s.id, s.name))
		return
	}
	s.charged = 0
	switch {
	case s.cost > 0:
		s.state = stateCharged
	case s.randomID:
		// The claim's receipt stays open, so it stops a delayed attempt for the whole TTL. SETTLE may cut that to 30 s.
		s.state = stateAbsent
	default:
		s.state = stateMaybeCharged
	}
}

func (s *settlement) applyProbe(row *Result, o *outcome) {
	switch {
	case o.err != nil, row.Reason == "repeat": // a receipt is a conflict, unless the estimate was 0 too
		s.state = stateMaybeCharged
	case isLeaseReply(o.reply):
		s.state = stateMaybeLeased
		s.lease = true
	default:
		s.finishWithoutReceipt()
	}
}

func (s *settlement) applySettle(o *outcome) {
	known, ok := o.reply.(int64)
	switch {
	case errors.Is(o.err, ErrConflict): // it is settled at another cost
		s.reason = UnsettledRejected
		s.charged = unknownCharge
	case s.state == stateMaybeCharged && reply.KindOf(o.err) == reply.Invalid: // such a key cannot have been charged
		s.state = stateAbsent
	case o.err != nil:
		s.reason = UnsettledRejected
	case !ok:
		s.giveUp(UnsettledRejected, errUnexpectedReply)
	case known == 1:
		s.state = stateFinal
	case s.state == stateMaybeCharged:
		s.finishWithoutReceipt()
	case s.claimErr != nil:
		s.giveUp(UnsettledRejected, errors.Join(noReceiptError(s.id, s.name), s.claimErr))
	case s.mayHaveExpired():
		s.giveUp(UnsettledExpired, noReceiptError(s.id, s.name))
	default:
		s.giveUp(UnsettledUnknown, noReceiptError(s.id, s.name))
	}
}

// finishWithoutReceipt ends a settlement for which the server has no receipt. That proves that nothing was charged only while
// a receipt would still live.
func (s *settlement) finishWithoutReceipt() {
	if s.mayHaveExpired() {
		s.giveUp(UnsettledExpired, noReceiptError(s.id, s.name))
		return
	}
	s.state = stateAbsent
}

func (s *settlement) giveUp(reason UnsettledReason, err error) {
	s.reason = reason
	s.err = err
}

func noReceiptError(id string, keys ...string) error {
	return fmt.Errorf("client: %w: ID %q is unknown or has expired under %q", ErrNoReceipt, id, keys)
}
