package engine

import (
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// Throttle decides on a token bucket: cost units of the bucket under key, which holds l.Capacity units and
// refills at l.Rate. The limit must have passed Check, and cost must be within 0 … limit.MaxUnits.
//
// A bucket remembers the limit of its last decision. If that changes, the used share stays the same. The new
// limit is stored even if the request is refused. If callers keep alternating, the limit with the longer window
// stays and applies to all of them, here and in Leak and Window.
//
// Errors: ErrWrongType, ErrOOM, ErrKey. After an error nothing has changed.
func (tx *Tx) Throttle(key []byte, l limit.BucketLimit, cost int64, m limit.Mode) (r limit.Result, err error) {
	err = tx.decideBucket(&r, limit.KindBucket, key, l, cost, m, nil)
	return r, err
}

// Leak decides on a leaky bucket as a queue. The arithmetic is that of Throttle, but WaitMs of an allowed
// request says how long to delay it. Modes: Consume and Peek.
func (tx *Tx) Leak(key []byte, l limit.BucketLimit, cost int64, m limit.Mode) (r limit.Result, err error) {
	err = tx.decideBucket(&r, limit.KindLeak, key, l, cost, m, nil)
	return r, err
}

// decideBucket decides on a token or leaky bucket. Nearly always the bucket already exists under this limit, and is
// changed in place: two words are read and written, without a Value. All others go through inFull. under is the
// policy whose bans and tiers count, or nil.
func (tx *Tx) decideBucket(r *limit.Result, kind limit.Kind, key []byte, l limit.BucketLimit, cost int64, m limit.Mode, under *Policy) (err error) {
	var t *table.Table
	d, ok := tx.b.(*direct)
	if ok {
		t = d.locate(tx, key, true)
	} else if locked, ok := tx.b.(*lockedKeys); ok {
		d, t = locked.direct, locked.locate(tx, key, true)
	} else {
		q := request{Request: limit.Request{Kind: kind, Limit: l.Params(), Admit: l.Capacity, Cost: cost, Mode: m}}
		q.follow(under)
		*r, err = tx.decide(key, &q)
		return err
	}
	p := l.Params()
	var was limit.Bucket
	if d.ref != table.NoRef {
		was, ok = t.Bucket(d.ref, kind, &p)
	}
	if d.ref == table.NoRef || !ok {
		if under != nil && under.Bans(m) && d.ref != table.NoRef {
			// Handled here because such a key may get many requests.
			if b, until := t.BannedBucket(d.ref, kind, &p); until > tx.now {
				if m == limit.AtMost {
					cost = min(cost, 1)
				}
				*r = bannedUntil(until, max(until, b.Expiry()), l.Capacity, tx.now)
				r.WaitMs = longer(r.WaitMs, l.WaitMs(b, cost, tx.now))
				return banned{}
			}
		}
		d.read(tx, t)
		q := request{Request: limit.Request{Kind: kind, Limit: p, Admit: l.Capacity, Cost: cost, Mode: m}}
		q.follow(under)
		*r, err = tx.decideFound(key, &q)
		return err
	}
	if d.ks.disputes.Holding(tx.now) {
		tx.noteSent(key, p, m)
	}
	if was.Expiry() <= tx.now {
		was = limit.Bucket{} // it is full, as if it did not exist
	}
	var b limit.Bucket
	if kind == limit.KindLeak {
		b = l.DecideLeakInto(r, was, cost, m, tx.now)
	} else {
		b = l.DecideInto(r, was, cost, m, tx.now)
	}
	if cost == 0 || m == limit.Peek {
		if !limit.Counts(cost, m, r.Refused()) {
			return nil
		}
	} else if b != was {
		// The cost was above 0, so the bucket is not full.
		t.PutBucket(d.ref, b)
		if d.ks.journal != nil {
			tx.v = limit.Value{Kind: kind, Limit: p, W: [3]int64{b.FullAt, b.Rem}}
			d.journalPut(tx, key)
		}
	}
	d.count(tx, key, r.Allowed > 0)
	if r.Allowed <= 0 && !tx.byPolicy {
		d.refused(tx, key, ReasonQuota, r.WaitMs)
	}
	if r.Forgotten != 0 {
		tx.ks.forgotten.Add(r.Forgotten)
	}
	return nil
}

// request is a request for a decision on a key.
type request struct {
	limit.Request
	replace bool // convert state of another kind, instead of returning ErrWrongType
	bans    bool // a ban refuses it, with the error banned

	quota   *quota // if the limit of a calendar window includes grants
	overage int64  // what the decision has charged beyond the allowance
}

// follow makes the request of a bucket obey the bans and the tiers of a policy, which may be nil.
func (q *request) follow(p *Policy) {
	if p != nil {
		q.bans, q.Ceiling = p.Bans(q.Mode), p.Ceiling
	}
}

// banned tells Limit that the key is banned. It has its own type because checking a type needs no call.
type banned struct{}

func (banned) Error() string { return "the key is banned" }

// bannedUntil is the answer if the ban alone is in the way. The key is as new at expiry.
func bannedUntil(until, expiry, admit, now int64) limit.Result {
	r := limit.Result{Limit: admit, WaitMs: millis(until - now), ResetMs: millis(expiry - now)}
	if expiry == limit.LifetimeEnd {
		r.ResetMs = -1
	}
	return r
}

// whileBanned is the answer for the banned key that was found. It changes nothing.
func (tx *Tx) whileBanned(q *request) limit.Result {
	v := &tx.v
	r := bannedUntil(v.Ban, v.Expiry(), q.Admit, tx.now)
	if v.Kind.Algorithm() == q.Kind && v.Expiry() == v.Ban {
		// When the ban is over, everything has expired.
		if q.Cost > q.Admit && q.Mode != limit.AtMost {
			r.WaitMs = -1
		}
		return r
	}
	look := *q
	look.bans, look.replace, look.Mode = false, true, limit.Peek
	if q.Mode == limit.AtMost {
		look.Cost = min(q.Cost, 1)
	}
	found := *v
	if own, err := tx.inFull(nil, &look); err == nil && own.Refused() {
		r.WaitMs = longer(r.WaitMs, own.WaitMs)
	}
	*v = found
	return r
}

// longer returns the longer of two waits in ms. −1 means never, which is the longest.
func longer(a, b int64) int64 {
	if a < 0 || b < 0 {
		return -1
	}
	return max(a, b)
}

// decide finds the key and decides on it.
func (tx *Tx) decide(key []byte, q *request) (limit.Result, error) {
	tx.b.find(tx, key, true)
	return tx.decideFound(key, q)
}

// decideFound decides on the value that was found. If there is too little memory, it removes full keys and
// tries again.
func (tx *Tx) decideFound(key []byte, q *request) (r limit.Result, err error) {
	for again := false; ; again = true {
		if tx.outranked(key, q) {
			r, err = tx.decideOutranked(key, q)
		} else {
			r, err = tx.inFull(key, q)
		}
		if err != ErrOOM || again || !tx.reclaim() {
			return r, err
		}
		tx.b.find(tx, key, true)
	}
}

// inFull decides on any value that was found: a new one, one under another limit, or none.
func (tx *Tx) inFull(key []byte, q *request) (r limit.Result, err error) {
	v := &tx.v
	if q.bans && v.Ban > 0 {
		return tx.whileBanned(q), banned{}
	}
	q.ByPolicy = tx.byPolicy
	store, mark := false, int64(0)
	var leaving *conversion
	if v.Kind != limit.None && (v.Kind != q.Kind || v.Limit != q.Limit) && !q.SameWindow {
		tx.keepRateForLongDebt(q)
		mark = tx.markForConversion(q.Kind, q.Limit, q.Ceiling)
		leaving = beginConversion(tx, q.Kind, &q.Limit)
	}
	if q.Kind == limit.KindCalendar && mayMeetOverage(tx, q) {
		r, err = decideQuota(tx, key, q)
	} else if v.Kind.Algorithm() != q.Kind && v.Kind != limit.None {
		r, err = tx.decideOther(key, q)
	} else if v.Kind == limit.KindLoans {
		r, err = tx.decideLent(key, &q.Request)
	} else if r, store, err = q.Decide(v, &tx.change, tx.now); err == nil && store {
		err = tx.store(key, q.Kind, q.Limit)
	}
	if err != nil {
		return limit.Result{}, err
	}
	if leaving != nil && q.Mode != limit.Peek {
		leaving.saveCount(tx, key, q.quota)
	}
	if mark > 0 && q.Mode != limit.Peek && (q.Cost > 0 || q.CostFollows || r.Refused()) {
		tx.putMark(key, mark)
	}
	if limit.Counts(q.Cost, q.Mode, r.Refused()) {
		tx.b.count(tx, key, r.Allowed > 0)
		if r.Allowed <= 0 && !tx.byPolicy {
			tx.b.refused(tx, key, ReasonQuota, r.WaitMs)
		}
		if q.Cost == 0 || q.Kind == limit.KindLeases {
			tx.AbandonProbe()
		}
		if r.Forgotten != 0 && !tx.AbandonProbe() {
			tx.ks.forgotten.Add(r.Forgotten)
		}
	}
	if v.Ban > 0 {
		tx.reset(&r)
	}
	return r, nil
}

// decideOther decides on the value that was found, which is not of the request's algorithm.
func (tx *Tx) decideOther(key []byte, q *request) (limit.Result, error) {
	v := &tx.v
	if !q.replace || v.Kind == limit.KindNumber || v.Kind == limit.KindData {
		return limit.Result{}, ErrWrongType
	}
	ban := v.Ban
	r, store, err := q.Replace(v, &tx.change, tx.now)
	tx.b.startEmpty()
	if err != nil || !store {
		return r, err
	}
	if err = tx.store(key, q.Kind, q.Limit); err == nil && ban > 0 && q.Mode == limit.Force {
		err = tx.banAgain(key, ban) // the cost has passed the ban, which goes on
	}
	if r.Refused() {
		return r, nil // without memory for the conversion the refusal stands, and no failure mode may answer
	}
	return r, err
}

// banAgain restores the ban of a key that has just got another kind, because a table drops it then.
func (tx *Tx) banAgain(key []byte, until int64) error {
	tx.b.find(tx, key, true)
	if tx.v.Kind == limit.None || until <= tx.now {
		return nil
	}
	tx.v.Ban = until
	return tx.withReserve(func() error { return tx.b.put(tx, key) })
}

// reset adds the ban of the key to the time until it is as new.
func (tx *Tx) reset(r *limit.Result) { r.ResetMs = longer(r.ResetMs, millis(tx.v.Ban-tx.now)) }

// Window decides on a window of the given kind (KindFixed, KindSliding or KindLog): cost units of l.Limit in
// each l.Period. The limit must have passed Check, and cost must be within 0 … limit.MaxUnits.
//
// Errors: ErrWrongType, ErrOOM, ErrKey, ErrKind. After an error nothing has changed.
func (tx *Tx) Window(kind limit.Kind, key []byte, l limit.WindowLimit, cost int64, m limit.Mode) (limit.Result, error) {
	if kind != limit.KindFixed && kind != limit.KindSliding && kind != limit.KindLog {
		return limit.Result{}, ErrKind
	}
	return tx.decide(key, &request{Request: limit.Request{Kind: kind, Limit: l.Params(), Admit: l.Limit, Cost: cost, Mode: m}})
}

// Refund gives units, 0 … limit.MaxUnits, back to a limiter of any kind, under the limit it remembers, but
// never more than were used. of describes the request that took them. If that is unknown, units that have
// refilled since are given back twice. For a key without a limiter the answer is allowed 1 and zeros. Leases
// can only be released. For them the error is ErrWrongType, which is the only error, because Refund needs no
// memory.
func (tx *Tx) Refund(key []byte, units int64, of limit.Taken) (limit.Result, error) {
	var r limit.Result
	var err error
	var k quota
	var refunded charge
	storeReturned(tx, key)
	k.openByName(tx, key)
	if k.findCounter(true) {
		r, refunded.counted, err = k.refund(units, 0, of)
	} else {
		r, err = tx.refund(key, units, of)
	}
	if err != nil {
		return r, err
	}
	if tx.v.Ban > 0 {
		tx.reset(&r)
	}
	refunded.units = refunded.counted.Used
	tx.correctUsage(key, tx.now, refunded)
	return r, nil
}

func (tx *Tx) refund(key []byte, units int64, of limit.Taken) (limit.Result, error) {
	v := &tx.v
	switch {
	case v.Kind == limit.None:
		return limit.Result{Allowed: 1}, nil
	case v.Kind == limit.KindLoans:
		return tx.refundLent(key, units, of)
	case v.Kind > limit.KindLog && v.Kind != limit.KindCalendar:
		return limit.Result{}, ErrWrongType
	}
	r, store := v.Refund(units, of, &tx.change, tx.now)
	if !store {
		return r, nil
	}
	return r, tx.store(key, v.Kind, v.Limit)
}

// store writes the result of a decision: tx.v, or for an object the change in tx.change. If nothing is left,
// it removes the key.
func (tx *Tx) store(key []byte, k limit.Kind, p limit.Params) error {
	v, c := &tx.v, &tx.change
	switch {
	case k == limit.KindLog && c.Log.Cost == 0 && v.Log().Len() == c.Log.Drop+c.Log.Pop && v.Ban == 0,
		!k.HasObject() && v.Expiry() <= tx.now:
		tx.b.remove(tx, key)
		return nil
	case !k.HasObject():
		return tx.b.put(tx, key)
	}
	return tx.changeObject(key, k, p)
}

// changeObject applies tx.change to the object of a value of kind k, or makes one. The key must not hold
// another kind.
func (tx *Tx) changeObject(key []byte, k limit.Kind, p limit.Params) error {
	err := tx.b.changeObject(tx, key, k, p, &tx.change)
	tx.change.Lease.ID, tx.change.Data = nil, nil // they belong to the caller
	tx.change.Whole = false                       // otherwise the next change to leases would replace the earlier ones
	return err
}
