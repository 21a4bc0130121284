package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Decision is a decision under a policy. Reason explains it.
type (
	Decision = policy.Decision
	Reason   = policy.Reason
)

// The reasons of a Decision.
const (
	ReasonOK      = policy.ReasonOK
	ReasonQuota   = policy.ReasonQuota
	ReasonReduced = policy.ReasonReduced
	ReasonBanned  = policy.ReasonBanned
	ReasonExempt  = policy.ReasonExempt
	ReasonBlocked = policy.ReasonBlocked
	ReasonShadow  = policy.ReasonShadow
	ReasonRepeat  = policy.ReasonRepeat
)

// Limit decides on key under a policy: cost units, as its algorithm says. See Throttle, Leak, Window and
// Acquire. State of another algorithm under the key is converted. id is the id of a lease, only for policies
// that limit concurrency.
//
// Modes are those of the algorithm. Force also ignores a ban, because it is for a cost that has already
// occurred. A refusal that leads to a ban is answered as banned. After the wait of a banned key, the ban is
// over and the limit allows the request.
//
// An override of the key comes first: see SetOverride.
//
// Errors: ErrOOM, ErrKey, limit.ErrLeaseCost. After an error nothing
// has changed.
func (tx *Tx) Limit(p *Policy, key []byte, cost int64, m limit.Mode, id []byte) (d Decision, err error) {
	tx.byPolicy = !tx.ks.unwatched
	err = tx.limit(&d, p, key, cost, m, id)
	tx.byPolicy = false
	return d, err
}

// limit is Limit. Here and below, the answer is written directly into d, because each copy would cost a tenth
// of a decision.
func (tx *Tx) limit(d *Decision, p *Policy, key []byte, cost int64, m limit.Mode, id []byte) (err error) {
	err = ErrWrongType // the result of a bucket if a policy must replace the old state
	if p.Plain {
		err = tx.decideBucket(&d.Result, p.Kind, key, limit.BucketLimitOf(p.Limit), cost, m, p)
		if err == nil && d.Result.Refused() {
			d.Reason = ReasonQuota
		}
	} else if tx.records(p) || mayHaveGrants(p) {
		r := Request{Policy: p, Key: key, Cost: cost}
		err = tx.decideRequest(&r, m)
		*d = r.Decision
		return err
	} else if p.Usual != nil {
		by, decided := tx.override(d, p, key, cost, m)
		if !decided {
			return tx.limit(d, by, key, cost, m, id)
		}
		tx.countOverride(p, key, d, cost, m)
		return nil
	}
	if err == ErrWrongType {
		err = tx.enforce(d, p, key, cost, m, id)
		if err == ErrOOM && tx.reclaim() {
			err = tx.enforce(d, p, key, cost, m, id)
		}
	}
	if err != nil {
		if _, ok := err.(banned); !ok {
			return err
		}
		tx.denyBanned(d, key, m)
	} else if d.Reason != ReasonOK && mayLeadToBan(p, cost, m) {
		tx.countTowardsBan(p, key, d, 1)
	}
	tx.finish(p, key, d, cost, m)
	return nil
}

// denyBanned completes a decision that has ended with the error banned.
func (tx *Tx) denyBanned(d *Decision, key []byte, m limit.Mode) {
	d.Reason = ReasonBanned
	if m != limit.Peek {
		tx.b.count(tx, key, false)
	}
}

// mayLeadToBan reports whether a denial counts towards a ban.
func mayLeadToBan(p *Policy, cost int64, m limit.Mode) bool {
	return p.Ban.After > 0 && cost > 0 && m != limit.Peek
}

// requestUnder makes q, which is zero, the request of a policy for the key that was found. Finding it may have advanced
// the time, past the end of a calendar window. Returning a request would copy it, which costs as much as filling it.
func (tx *Tx) requestUnder(q *request, p *Policy, cost int64, m limit.Mode, id []byte) {
	switch {
	case p.Kind <= limit.KindLeak:
		q.Limit, q.Ceiling = tx.bucketUnder(p, cost, m), p.Ceiling
	case p.Kind == limit.KindCalendar && tx.ahead > 0:
		l, same := tx.calendarUnder(&p.Policy)
		q.Limit, q.SameWindow = l.Params(), same
	default:
		q.Limit = p.At(tx.now)
	}
	q.Kind, q.Admit, q.Cost, q.Mode, q.ID = p.Kind, p.Admits(), cost, m, id
	q.replace, q.bans = true, p.Bans(m)
}

// enforce decides without regard to SHADOW.
func (tx *Tx) enforce(d *Decision, p *Policy, key []byte, cost int64, m limit.Mode, id []byte) (err error) {
	tx.b.find(tx, key, true)
	var q request
	tx.requestUnder(&q, p, cost, m, id)
	d.Result, err = tx.inFull(key, &q)
	if err == nil {
		d.Reason = q.reason(&d.Result)
	}
	return err
}

// reason explains r.
func (q *request) reason(r *limit.Result) policy.Reason {
	switch {
	case !r.Refused():
		return ReasonOK
	case q.Reduced:
		return ReasonReduced
	}
	return ReasonQuota
}

// millis converts nanoseconds to milliseconds, rounded up.
func millis(ns int64) int64 { return ns/1_000_000 + min(ns%1_000_000, 1) }

// countTowardsBan counts n refusals like d for a policy that bans, and bans the key if there were enough. Without
// memory for a ban, there is none.
func (tx *Tx) countTowardsBan(p *Policy, key []byte, d *Decision, n int64) {
	if tx.b.countRefusal(tx, p.Shadow, p.Ban.Within, n) < p.Ban.After {
		return
	}
	if p.Shadow {
		// Only count the ban: nobody should be banned already when the policy is enforced.
		tx.b.forgetRefusals(tx, p.Shadow)
		tx.countBan(p)
		return
	}
	if tx.Ban(p, key, p.Ban.For) != nil {
		return
	}
	tx.b.forgetRefusals(tx, p.Shadow)
	tx.countBan(p)
	tx.b.noteBan(tx, p, key)
	v, own := &tx.v, d.WaitMs
	d.Result, d.Reason = bannedUntil(v.Ban, v.Expiry(), p.Admits(), tx.now), ReasonBanned
	d.WaitMs = longer(d.WaitMs, own)
}

// Ban refuses a key under p for length ns from now on, within limit.MinPeriod … limit.MaxPeriod. It has an
// effect only if p is a policy that bans. The ban is stored with the key, and ends if that is deleted. The
// error is ErrOOM or ErrKey.
func (tx *Tx) Ban(p *Policy, key []byte, length int64) error {
	tx.b.find(tx, key, false)
	v := &tx.v
	var leaving *conversion
	if v.Kind.Algorithm() != p.Kind {
		leaving = beginConversion(tx, p.Kind, &p.Limit)
		if v.Kind != limit.None {
			tx.markReset(key)
			tx.b.startEmpty()
		}
		*v = limit.Value{Kind: p.Kind, Limit: p.At(tx.now)}
	}
	v.Ban = tx.now + length
	err := tx.withReserve(func() error { return tx.b.put(tx, key) })
	if err == nil && leaving != nil {
		leaving.saveCount(tx, key, nil)
	}
	return err
}

// Unban ends the ban of a key, and reports whether there was one. Its usage stays. The error is ErrOOM.
func (tx *Tx) Unban(key []byte) (bool, error) {
	tx.b.find(tx, key, true)
	tx.clearStrikes()
	v := &tx.v
	if v.Ban == 0 {
		return false, nil
	}
	v.Ban = 0
	if v.Expiry() <= tx.now {
		tx.b.remove(tx, key)
		return true, nil
	}
	return true, tx.withReserve(func() error { return tx.b.put(tx, key) })
}

// countBan counts a ban of the policy.
func (tx *Tx) countBan(p *Policy) {
	if !tx.ks.unwatched {
		tx.b.policyCounts(p).Bans++
	}
}

// finish counts a decision for its policy, and applies its options: SHADOW lets the request pass, JITTER
// makes the wait longer. The decision is on the last key that was found.
func (tx *Tx) finish(p *Policy, key []byte, d *Decision, cost int64, m limit.Mode) {
	refuses := d.Reason.Refuses()
	if tx.probe != noProbe && (!refuses || cost == 0 || p.Shadow || !deniesPlainly(p)) {
		tx.AbandonProbe()
	}
	counts := limit.Counts(cost, m, refuses) && !tx.ks.unwatched
	if counts {
		tx.b.policyCounts(p).Count(&p.Policy, d, cost, m)
	}
	if !p.Plain || p.Jitter > 0 {
		p.Finish(d, cost, m)
	}
	if counts && refuses {
		tx.b.refused(tx, key, d.Reason, d.WaitMs)
	}
}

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
	if tx.screen(all) {
		return -1, nil
	}
	tx.byPolicy = !tx.ks.unwatched
	at, err = tx.limitAll(all)
	if err == ErrOOM && tx.reclaim() {
		at, err = tx.limitAll(all)
	}
	tx.byPolicy = false
	for i := range all {
		if all[i].leavesReceipt() {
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
	tx.resolve(all, limit.Peek)
	tx.b.lockKeys(tx, all)
	defer func() {
		tx.b.unlockKeys(tx) // lockKeys may have changed tx.b
		for i := range all {
			all[i].endAttempt(err)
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
			need += tx.b.memoryFor(tx, r, len(all))
		}
	}
	if first >= 0 {
		for i := range all {
			if r := &all[i]; r.Reason.Refuses() && !r.Policy.Shadow {
				tx.countRefused(r)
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
			if err := tx.affordLedger(r, limit.Consume); err != nil {
				return i, err
			}
		}
	}
	if tx.b.reserve(need) != nil {
		needy, err := tx.reserveBesidesKnown(all)
		if err != nil {
			return needy, err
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
			tx.countOverride(r.Policy, r.Key, &r.Decision, r.Cost, limit.Consume)
		case r.Reason.Refuses():
			tx.countRefused(r) // in SHADOW
		case r.Cost > 0:
			taken.Overage, err = tx.takeAllowed(r)
			if err != nil {
				// Not reached: it was allowed at this time, and the memory is reserved.
				return i, err
			}
			taken.Used = r.Cost
			tx.finish(r.Policy, r.Key, &r.Decision, r.Cost, limit.Consume)
		default:
			if r.leavesReceipt() {
				tx.b.find(tx, r.Key, true)
				var q request
				tx.requestOf(&q, r, 0, limit.Consume)
				_, _ = tx.inFull(r.Key, &q) // stores an edited limit; without that, Settle charges under the old one
			}
			r.Policy.Finish(&r.Decision, 0, limit.Consume)
		}
		tx.record(r, limit.Consume, taken)
	}
	return -1, nil
}

// takeAllowed takes the cost of a request that peek has allowed, and returns how much of it is overage.
func (tx *Tx) takeAllowed(r *Request) (overage int64, err error) {
	if p := r.Policy; r.inPlace {
		return 0, tx.decideBucket(&r.Result, p.Kind, r.Key, limit.BucketLimitOf(p.Limit), r.Cost, limit.Consume, nil)
	}
	tx.b.find(tx, r.Key, true)
	var q request
	tx.requestOf(&q, r, r.Cost, limit.Consume)
	r.Result, err = tx.inFull(r.Key, &q)
	if err == nil {
		r.Reason = q.reason(&r.Result)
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
	if repeat, err := tx.answerFromReceipt(r, limit.Peek); repeat || err != nil {
		return err
	}
	if r.Policy.Usual != nil {
		return nil // its override has decided
	}
	tx.b.find(tx, r.Key, true)
	r.inPlace = tx.foundPlainBucketOf(r.Policy)
	var q request
	tx.requestOf(&q, r, min(r.Cost, limit.MaxUnits), limit.Peek)
	if q.bans && tx.v.Ban > 0 {
		r.Result, r.Reason = tx.whileBanned(&q), ReasonBanned
		if r.Cost > limit.MaxUnits {
			r.WaitMs = -1
		}
		return nil
	}
	r.Result, err = tx.inFull(r.Key, &q)
	if err != nil {
		return err
	}
	if r.Cost > limit.MaxUnits {
		r.Allowed, r.WaitMs, q.Reduced = 0, -1, false
	}
	r.Reason = q.reason(&r.Result)
	return nil
}

// countRefused counts a refused request, also towards a ban, and finishes it.
func (tx *Tx) countRefused(r *Request) {
	tx.b.find(tx, r.Key, true)
	counted := false
	if r.Reason < ReasonBanned && r.Cost <= limit.MaxUnits {
		// Refuse it again, now not with Peek. That also stores the limit if it has changed, as Limit does.
		var q request
		tx.requestOf(&q, r, r.Cost, limit.Consume)
		_, err := tx.inFull(r.Key, &q)
		counted = err == nil
	}
	if !counted {
		tx.b.count(tx, r.Key, false)
	}
	if r.Cost > 0 && r.Reason < ReasonBanned && r.Policy.Ban.After > 0 {
		tx.countTowardsBan(r.Policy, r.Key, &r.Decision, 1)
	}
	tx.finish(r.Policy, r.Key, &r.Decision, r.Cost, limit.Consume)
}

// NamedKey appends the key under which a policy stores the state of key. All tiers share it.
func NamedKey(dst []byte, name, key []byte) []byte {
	name, _, _ = policy.CutTier(name)
	return append(append(append(dst, name...), ':'), key...)
}
