package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/limit"
)

// Request is a request under one limit, for Decide and LimitAll, with its answer.
type Request struct {
	Policy *Policy // if the key has an override or grants, it is replaced by one that is valid until the next call
	Key    []byte  // each request of a LimitAll has a different key
	Cost   int64   // from 0; above limit.MaxUnits, which only LimitAll accepts, no limit allows it
	ID     []byte  // of the lease, for a policy that limits concurrency; for any other, of the request if it has a TTL

	// TTL, ns, up to MaxReceiptTTL, makes a request with an ID leave a receipt for that long if it is allowed. While the
	// receipt lives, Settle can correct the cost, and the same request is answered with ReasonRepeat and charged nothing.
	// A lease with a TTL is ErrSettled while Settle's receipt for its ID lives.
	TTL int64

	// Caller is the key under which the receipt is filed, if CounterFor has made another Key of it; else nil.
	Caller []byte

	// MaxWait, ns, denies a request that a leaky bucket would delay for longer; 0: no bound. See also limit.NoWait.
	MaxWait int64

	Decision

	inline  bool // see DecideInline
	inPlace bool // the counter is a bucket that the policy can charge without a conversion
	receipt receipt.Name

	mayHaveGrants bool
	stored        *Policy // the Policy that resolve has replaced, or nil
	quota         *quota  // if the key has grants
}

// clearAttemptState forgets what resolve and applyGrants have found, which held only while the key was locked. After an error the
// request gets its own policy back: under the other one, a second attempt would take the grants for an allowance.
func (r *Request) clearAttemptState(err error) {
	if r.stored == nil {
		return
	}
	if err != nil {
		r.Policy = r.stored
	}
	r.mayHaveGrants = false
	r.stored = nil
	r.quota = nil
}

// mayHaveReceipt reports whether the request is looked up among the receipts.
func (r *Request) mayHaveReceipt() bool { return r.TTL > 0 && len(r.ID) > 0 }

// needsReceipt reports whether the ID is that of the request. The ID of a lease is no such thing: it renews the lease,
// which has a receipt only after Settle.
func (r *Request) needsReceipt() bool {
	return r.mayHaveReceipt() && r.Policy.Kind != limit.KindLeases
}

// Decide is Limit for a request with any of the options of Request. It sets r.Decision, and may replace r.Policy with
// one that is valid until the next call.
//
// Errors are those of Limit, and ErrLevel, ErrRepeatCost and ErrSettled. After an error nothing has changed.
func (tx *Tx) Decide(r *Request, m limit.Mode) error {
	tx.byPolicy, r.inline = !tx.ks.statsOff, false
	err := tx.decideRequest(r, m)
	tx.byPolicy = false
	return err
}

// DecideInline is Decide with the behaviour of Throttle, Leak and Window, by the algorithm of r.Policy, which NewPolicy
// has made: a counter of another algorithm is ErrWrongType, and callers that disagree get the longer window.
func (tx *Tx) DecideInline(r *Request, m limit.Mode) error {
	r.inline = true
	return tx.decideRequest(r, m)
}

func (tx *Tx) decideRequest(r *Request, m limit.Mode) error {
	if len(r.Key) < 1 || len(r.Key) > MaxKey {
		return ErrKey
	}
	one := tx.scratch().one[:] // r would be allocated if the backing saw it
	one[0] = *r
	one[0].Decision = Decision{}
	if tx.abandonProbeIfIneligible(one) {
		one[0] = Request{}
		return nil
	}
	err := tx.decideOne(one, m)
	if err == ErrOOM && tx.reclaimExpired() {
		err = tx.decideOne(one, m)
	}
	r.Policy, r.Decision = one[0].Policy, one[0].Decision
	one[0] = (Request{})
	if r.needsReceipt() {
		tx.evictReceipts(requestBytes)
	}
	return err
}

// decideOne changes the counter, the receipt and the ledger under their locks, so nobody sees only some of them.
func (tx *Tx) decideOne(one []Request, m limit.Mode) (err error) {
	tx.resolveRequests(one, m)
	tx.lockRequests(one)
	r := &one[0]
	defer func() {
		tx.unlockTogether()
		r.clearAttemptState(err)
	}()
	if r.mayHaveGrants {
		tx.applyGrants(one, m)
	}
	if repeat, err := tx.replyFromReceipt(r, m); repeat || err != nil {
		return err
	}
	if err := tx.reserveHistoryMemory(r, m); err != nil {
		return err
	}
	p, taken := r.Policy, int64(0)
	tx.b.find(tx, r.Key, true)
	if p.Usual != nil {
		tx.countOverrideDecision(p, r.Key, &r.Decision, r.Cost, m)
		tx.recordReceiptAndUsage(r, m, grants.Usage{})
		return nil
	}
	r.inPlace = tx.foundBucketMatches(p)
	var q request
	tx.initRequestFrom(&q, r, r.Cost, m)
	if r.inline {
		r.Result, err = tx.decideFoundKey(r.Key, &q)
	} else {
		r.Result, err = tx.decideSlowPath(r.Key, &q)
	}
	r.Reason = q.reasonFor(&r.Result)
	if err == nil && r.Reason == ReasonOK {
		taken = r.Cost
		if m == limit.AtMost {
			taken = r.Allowed
		}
		taken = max(taken-r.Forgotten, 0)
	} else if _, ok := err.(bannedError); ok {
		tx.denyBanned(&r.Decision, r.Key, m)
	} else if err != nil {
		return err
	} else if mayLeadToBan(p, r.Cost, m) {
		tx.countTowardsBan(p, r.Key, &r.Decision, 1)
	}
	if !r.inline {
		tx.finishDecision(p, r.Key, &r.Decision, r.Cost, m)
	}
	tx.recordReceiptAndUsage(r, m, grants.Usage{Used: taken, Overage: q.overage})
	return nil
}

// foundBucketMatches reports whether the key that was found last has a bucket with exactly the limit of p.
func (tx *Tx) foundBucketMatches(p *Policy) bool {
	return p.Plain && tx.v.Kind == p.Kind && tx.v.Limit == p.Limit
}

// initRequestFrom is initRequest with the options of r.
func (tx *Tx) initRequestFrom(q *request, r *Request, cost int64, m limit.Mode) {
	tx.initRequest(q, r.Policy, cost, m, r.ID)
	q.MaxWait, q.replace, q.CostFollows = r.MaxWait, !r.inline, r.needsReceipt()
	q.quota = r.quota
}

// resolveRequests answers the requests that an override decides, gives the others a policy without overrides, and names the
// receipts. It runs before the keys are locked, because overrides of networks are in other stripes.
func (tx *Tx) resolveRequests(all []Request, m limit.Mode) {
	for i := range all {
		r := &all[i]
		r.receipt = (receipt.Name{})
		if r.mayHaveReceipt() {
			key := r.Key
			if r.Caller != nil {
				key = r.Caller
			}
			r.receipt = receipt.NameOf(key, r.ID)
		}
		if r.Policy.Usual == nil {
			continue
		}
		by, decided := tx.resolveOverride(&r.Decision, r.Policy, r.Key, r.Cost, m)
		r.stored = r.Policy
		r.mayHaveGrants = !decided && mayHaveGrants(r.Policy)
		if decided && tx.recordsHistory(by) {
			by = tx.Holding(by, r.Key) // for the key's billing day and limit
		} else if !decided && by != r.Policy.Usual && len(all) > 1 {
			by = tx.scratch().copyPolicy(i, len(all), by)
		}
		r.Policy = by
	}
}

// recordReceiptAndUsage finishes a request whose counter was charged taken. If it is allowed, it leaves its receipt and counts
// in the history. Neither can fail, so nothing is charged without them.
func (tx *Tx) recordReceiptAndUsage(r *Request, m limit.Mode, taken grants.Usage) {
	if r.Refused() {
		return
	}
	if r.MaxWait != 0 { // jitter must not exceed it
		r.WaitMs = min(r.WaitMs, ceilMillis(max(r.MaxWait, 0)))
	}
	if m == limit.Peek {
		return
	}
	granted := min(r.Cost, limit.MaxUnits) // SHADOW allows more
	if m == limit.AtMost {
		granted = r.Allowed
	}
	if r.needsReceipt() {
		tx.createReceipt(r, granted, taken.Used)
	}
	// Settle only corrects a period that exists, so a receipt begins one even at cost 0.
	if tx.recordsHistory(r.Policy) && (granted > 0 || r.needsReceipt()) {
		tx.addUsage(r.Policy, r.Key, usageDelta{units: granted, counted: taken, exempt: r.Reason == ReasonExempt})
	}
}
