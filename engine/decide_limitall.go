package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// LimitAll checks several limits at once, and charges them only if all of them allow the request. Policies in
// shadow mode never deny. It returns the index of the first denied request, or −1. Each request gets its own
// Decision. If any is denied, the decisions are as from Limit with limit.Peek, except that a denial can trigger a
// ban.
//
// The call is atomic and uses a single timestamp: no other decision on these keys runs in between, and no
// checkpoint (Cut) or snapshot (Frozen) contains only some of the charges.
//
// A request that already has a receipt is a retry and is not charged again. Repeating a call therefore completes an
// earlier attempt that reached only some of the limits.
//
// LimitAll returns the same errors as Decide. After an error nothing has changed, except that ErrTooLarge on a
// nearly full Overlay can leave earlier requests charged. With an error, at is the index of the request that
// failed. For ErrOOM, this is the last request with a new key, or else the first request whose value would grow.
func (tx *Tx) LimitAll(all []Request) (at int, err error) {
	if tx.abandonProbeIfIneligible(all) {
		return -1, nil
	}
	tx.byPolicy = !tx.ks.statsOff
	at, err = tx.limitAll(all)
	if err == ErrOOM && tx.reclaimExpired() {
		at, err = tx.limitAll(all)
	}
	tx.byPolicy = false
	for i := range all {
		if all[i].needsReceipt() {
			tx.evictReceipts(int64(len(all)) * requestBytes)
			break
		}
	}
	return at, err
}

// limitSingle is the fast path of limitAll for a single request with a cost of 1 … limit.MaxUnits. No other limit
// can deny the request, so the peek phase is skipped.
func (tx *Tx) limitSingle(one []Request) (at int, err error) {
	r := &one[0]
	if len(r.Key) < 1 || len(r.Key) > MaxKey {
		return 0, ErrKey
	}
	r.Decision = Decision{}
	if err = tx.decideOne(one, limit.Consume); err != nil || r.Refused() {
		return 0, err
	}
	return -1, nil
}

func (tx *Tx) limitAll(all []Request) (at int, err error) {
	if len(all) == 1 && all[0].Cost > 0 && all[0].Cost <= limit.MaxUnits && !tx.preparing {
		if at, err = tx.limitSingle(all); err != ErrOOM { // on ErrOOM, the memory reservation below may still succeed
			return at, err
		}
	}
	tx.resolveRequests(all, limit.Peek)
	tx.lockRequests(all)
	defer func() {
		tx.unlockTogether()
		for i := range all {
			all[i].clearAttemptState(err)
		}
	}()
	tx.applyGrants(all, limit.Consume)
	first, need := -1, int64(0)
	for i := range all {
		r := &all[i]
		if err = tx.peekRequest(r); err != nil {
			return i, err
		}
		if r.Reason.Refuses() && !r.Policy.Shadow && first < 0 {
			first = i
		}
		if r.Reason == ReasonOK && r.Cost > 0 {
			need += tx.b.memoryNeededFor(tx, r, len(all))
		}
	}
	if first >= 0 {
		for i := range all {
			if r := &all[i]; r.Reason.Refuses() && !r.Policy.Shadow {
				tx.finishDenied(r)
			} else {
				r.applyOptionsToPeek()
			}
		}
		return first, nil
	}
	if tx.AbandonProbe() {
		return -1, nil
	}
	for i := range all {
		if r := &all[i]; r.Reason != ReasonRepeat {
			if err := tx.reserveHistoryMemory(r, limit.Consume); err != nil {
				return i, err
			}
		}
	}
	if tx.b.reserveMemory(need) != nil {
		failed, err := tx.reserveExceptKnownKeys(all)
		if err != nil {
			return failed, err
		}
	}
	if tx.preparing {
		for i := range all {
			all[i].applyOptionsToPeek()
		}
		return -1, nil
	}
	for i := range all {
		r, taken := &all[i], grants.Usage{}
		switch {
		case r.Reason == ReasonRepeat:
			tx.tallyReceipts(receiptTally{repeats: 1})
			continue
		case r.Reason == ReasonExempt:
			tx.b.find(tx, r.Key, true)
			tx.countOverrideDecision(r.Policy, r.Key, &r.Decision, r.Cost, limit.Consume)
		case r.Reason.Refuses():
			tx.finishDenied(r) // only a shadow-mode denial gets here
		case r.Cost > 0:
			taken.Overage, err = tx.chargeAllowed(r)
			if err != nil {
				// Not expected: peekRequest allowed the request at the same timestamp, and the memory is reserved.
				return i, err
			}
			taken.Used = r.Cost - r.Forgotten
			tx.finishDecision(r.Policy, r.Key, &r.Decision, r.Cost, limit.Consume)
		default:
			if r.needsReceipt() {
				tx.b.find(tx, r.Key, true)
				var q request
				tx.initRequestFrom(&q, r, 0, limit.Consume)
				_, _ = tx.decideSlowPath(r.Key, &q) // store the limit in case it was edited, or Settle would charge under the old limit
			}
			r.Policy.Finish(&r.Decision, 0, limit.Consume)
		}
		tx.recordReceiptAndUsage(r, limit.Consume, taken)
	}
	return -1, nil
}

// chargeAllowed charges a request that peekRequest has allowed, and returns the part of the cost that is overage.
func (tx *Tx) chargeAllowed(r *Request) (overage int64, err error) {
	if p := r.Policy; r.inPlace && p.Plain {
		return 0, tx.decideBucket(&r.Result, p.Kind, r.Key, limit.BucketLimitOf(p.Limit), r.Cost, limit.Consume, nil)
	}
	tx.b.find(tx, r.Key, true)
	var q request
	tx.initRequestFrom(&q, r, r.Cost, limit.Consume)
	r.Result, err = tx.decideSlowPath(r.Key, &q)
	if err == nil {
		r.Reason = q.reasonFor(&r.Result)
	}
	return q.overage, err
}

// applyOptionsToPeek applies the policy's options to a decision that charged nothing. A reply from a receipt (ReasonRepeat)
// is already final.
func (r *Request) applyOptionsToPeek() {
	if r.Reason != ReasonRepeat {
		r.Policy.Finish(&r.Decision, r.Cost, limit.Peek)
	}
}

// peekRequest decides a request without charging it. It writes nothing, so it cannot detect write errors such as
// ErrOOM.
func (tx *Tx) peekRequest(r *Request) (err error) {
	if len(r.Key) < 1 || len(r.Key) > MaxKey {
		return ErrKey
	}
	if repeat, err := tx.replyFromReceipt(r, limit.Peek); repeat || err != nil {
		return err
	}
	if r.Policy.Usual != nil {
		return nil // an override has already decided the request
	}
	if r.Policy.Cap != policy.HardCap {
		r.Cost = min(r.Cost, limit.MaxUnits) // no cost exceeds the limit of such a tier
	}
	tx.b.find(tx, r.Key, true)
	r.inPlace = tx.foundCounterMatches(r.Policy)
	var q request
	tx.initRequestFrom(&q, r, min(r.Cost, limit.MaxUnits), limit.Peek)
	if q.bans && tx.v.Ban > 0 {
		r.Result, r.Reason = tx.resultForBannedKey(&q), ReasonBanned
		if r.Cost > limit.MaxUnits {
			r.WaitMs = -1
		}
		return nil
	}
	r.Result, err = tx.decideSlowPath(r.Key, &q)
	if err != nil {
		return err
	}
	if r.Cost > limit.MaxUnits {
		r.Allowed, r.WaitMs, q.Reduced = 0, -1, false
	}
	r.Reason = q.reasonFor(&r.Result)
	return nil
}

// finishDenied counts a denied request in the statistics and towards a ban, and applies the policy's options.
func (tx *Tx) finishDenied(r *Request) {
	tx.b.find(tx, r.Key, true)
	counted := false
	if r.Reason < ReasonBanned && r.Cost <= limit.MaxUnits {
		// Repeat the denial in Consume mode, which also stores the limit if it has changed, as Limit does.
		var q request
		tx.initRequestFrom(&q, r, r.Cost, limit.Consume)
		_, err := tx.decideSlowPath(r.Key, &q)
		counted = err == nil
	}
	if !counted {
		tx.b.countDecision(tx, r.Key, false)
	}
	if r.Reason < ReasonBanned && mayLeadToBan(r.Policy, r.Cost, limit.Consume) && !r.waitsForSlot() {
		tx.countTowardsBan(r.Policy, r.Key, &r.Decision, 1)
	}
	tx.finishDecision(r.Policy, r.Key, &r.Decision, r.Cost, limit.Consume)
}
