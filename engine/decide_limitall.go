package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/limit"
)

// LimitAll decides on several limits at once. It takes units only if all of them allow. Policies in SHADOW
// never refuse. It returns the first request that refuses, or −1. Each Decision has its own answer; if one
// refuses, they are those of Limit with limit.Peek.
//
// It is one decision at one time: nobody else decides on these keys in between, and no Cut or Frozen contains
// only some of them.
//
// A request that has a receipt is a repeat and takes nothing, so the same call completes one that only some of its
// limits have seen.
//
// Errors are those of Decide. After an error nothing has changed, and at is the request that has caused it. If
// memory is lacking, that is the last one with a new key, or else the first one that grows.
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

// limitSingle is limitAll for one request with a usual cost. No other limit can deny it, so it needs no peek first.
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
		if at, err = tx.limitSingle(all); err != ErrOOM { // the reservation below may still find room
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
		if err = tx.peek(r); err != nil {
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
				r.finishPeek()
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
			all[i].finishPeek()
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
			tx.finishDenied(r) // in SHADOW
		case r.Cost > 0:
			taken.Overage, err = tx.chargeAllowed(r)
			if err != nil {
				// Not reached: it was allowed at this time, and the memory is reserved.
				return i, err
			}
			taken.Used = r.Cost
			tx.finishDecision(r.Policy, r.Key, &r.Decision, r.Cost, limit.Consume)
		default:
			if r.needsReceipt() {
				tx.b.find(tx, r.Key, true)
				var q request
				tx.initRequestFrom(&q, r, 0, limit.Consume)
				_, _ = tx.decideSlowPath(r.Key, &q) // stores an edited limit; without that, Settle charges under the old one
			}
			r.Policy.Finish(&r.Decision, 0, limit.Consume)
		}
		tx.recordReceiptAndUsage(r, limit.Consume, taken)
	}
	return -1, nil
}

// chargeAllowed takes the cost of a request that peek has allowed, and returns how much of it is overage.
func (tx *Tx) chargeAllowed(r *Request) (overage int64, err error) {
	if p := r.Policy; r.inPlace {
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

// finishPeek applies the policy's options to an answer that has taken nothing. That of a repeat has them already.
func (r *Request) finishPeek() {
	if r.Reason != ReasonRepeat {
		r.Policy.Finish(&r.Decision, r.Cost, limit.Peek)
	}
}

// peek decides on a request without taking units. Errors are those of taking them, except ErrOOM.
func (tx *Tx) peek(r *Request) (err error) {
	if len(r.Key) < 1 || len(r.Key) > MaxKey {
		return ErrKey
	}
	if repeat, err := tx.replyFromReceipt(r, limit.Peek); repeat || err != nil {
		return err
	}
	if r.Policy.Usual != nil {
		return nil // its override has decided
	}
	tx.b.find(tx, r.Key, true)
	r.inPlace = tx.foundBucketMatches(r.Policy)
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

// finishDenied counts a refused request, also towards a ban, and finishes it.
func (tx *Tx) finishDenied(r *Request) {
	tx.b.find(tx, r.Key, true)
	counted := false
	if r.Reason < ReasonBanned && r.Cost <= limit.MaxUnits {
		// Refuse it again, now not with Peek. That also stores the limit if it has changed, as Limit does.
		var q request
		tx.initRequestFrom(&q, r, r.Cost, limit.Consume)
		_, err := tx.decideSlowPath(r.Key, &q)
		counted = err == nil
	}
	if !counted {
		tx.b.countDecision(tx, r.Key, false)
	}
	if r.Cost > 0 && r.Reason < ReasonBanned && r.Policy.Ban.After > 0 {
		tx.countTowardsBan(r.Policy, r.Key, &r.Decision, 1)
	}
	tx.finishDecision(r.Policy, r.Key, &r.Decision, r.Cost, limit.Consume)
}
