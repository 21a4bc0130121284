package limit

import (
	"fmt"
	"math/bits"
)

// BucketLimit is the limit of a token or leaky bucket: it holds Capacity units
// and Rate of them flow per time.
type BucketLimit struct {
	Capacity int64
	Rate     Rate
}

// Check says whether the limit is within the bounds for which decisions are
// exact: ErrCapacity, ErrRate or ErrFill.
func (l BucketLimit) Check() error {
	switch {
	case l.Capacity < 1 || l.Capacity > MaxUnits:
		return ErrCapacity
	case l.Rate.Count < 1 || l.Rate.Count > MaxUnits || l.Rate.Period < 1:
		return ErrRate
	case mul(l.Capacity, l.Rate.Period).greaterThan(mul(MaxFill, l.Rate.Count)):
		return ErrFill
	}
	return nil
}

// Params is the limit in stored form.
func (l BucketLimit) Params() Params {
	return Params{A: l.Capacity, B: l.Rate.Count, C: l.Rate.Period}
}

// BucketLimitOf is the limit that Params stored.
func BucketLimitOf(p Params) BucketLimit {
	return BucketLimit{Capacity: p.A, Rate: Rate{Count: p.B, Period: p.C}}
}

// Bucket is the state of a token or leaky bucket under one limit. How much is
// used follows from the time:
//
//	used·Period = (FullAt − now)·Count + Rem     while that is above 0, else 0
//
// with 0 ≤ Rem < Count. This is the virtual scheduling form of the generic
// cell rate algorithm (ITU-T I.371), whose "theoretical arrival time" is
// FullAt; Rem is the part of a nanosecond that it leaves out, which makes it
// exact for every pair of count and period. Nothing has to be written while
// units flow back. FullAt is unix ns, at most 2^63−1.
//
// The zero Bucket is full, and a bucket that is full is always given back as
// the zero Bucket.
type Bucket struct{ FullAt, Rem int64 }

// Expiry is the first instant (unix ns) from which on the bucket is full, that
// is, equal to no bucket; 0 for the zero Bucket.
func (b Bucket) Expiry() int64 {
	if b.Rem > 0 && b.FullAt < 1<<63-1 {
		return b.FullAt + 1
	}
	return b.FullAt
}

// usageAt is the bucket as of now, zero if full, with used·Period.
func (l BucketLimit) usageAt(b Bucket, now int64) (Bucket, uint128) {
	left := b.FullAt - now
	if left < 0 || left|b.Rem == 0 {
		return Bucket{}, uint128{}
	}
	x := mul(left, l.Rate.Count)
	return b, x.plus(uint128{0, uint64(b.Rem)})
}

// bucketWithUsage is the bucket that has x = used·Period at now.
func (l BucketLimit) bucketWithUsage(usage uint128, now int64) Bucket {
	if usage.isZero() {
		return Bucket{}
	}
	q, r := usage.divSaturating(l.Rate.Count)
	return Bucket{FullAt: now + min(q, 1<<63-1-now), Rem: r}
}

// nsUntilFull is how long a bucket takes to be full, ns:
// ⌈used·Period/Count⌉, which is FullAt − now and one more for any Rem.
func nsUntilFull(b Bucket, now int64) int64 {
	ns := b.FullAt - now
	if ns < 0 {
		return 0
	}
	if b.Rem > 0 {
		ns++
	}
	return ns
}

// maxUsage is the most used·Period may be: Capacity + MaxUnits units, and not
// more than refills in MaxFill. Both keep every product of this file within
// 118 bits and FullAt within an int64.
func (l BucketLimit) maxUsage() uint128 {
	units := mul(l.Capacity+MaxUnits, l.Rate.Period)
	fill := mul(MaxFill, l.Rate.Count)
	if units.greaterThan(fill) {
		return fill
	}
	return units
}

// Decide decides one request of cost units on a token bucket under l at time
// now.
//
// used falls by Count per Period, never below 0. The request is allowed when
// used + cost ≤ Capacity, and then used grows by cost. As cost is whole, that
// is the same as cost ≤ ⌊Capacity − used⌋, so the reply's remaining decides
// and no rounding can. The wait of a refused one is how long used takes to
// fall to Capacity − cost:
//
//	⌈(used − (Capacity − cost))·Period / Count⌉ ns
//
// The bucket must be one under l: see Convert. It is given back canonical
// (zero when full) also where nothing was consumed.
func (l BucketLimit) Decide(b Bucket, cost int64, m Mode, now int64) (next Bucket, res Result) {
	next = l.DecideInto(&res, b, cost, m, now)
	return next, res
}

// DecideInto is Decide with the answer put into res. A Result that is copied as soon as it
// was written makes the processor wait, each time for as long as the division takes.
func (l BucketLimit) DecideInto(res *Result, b Bucket, cost int64, m Mode, now int64) Bucket {
	b, x := l.usageAt(b, now)
	remaining := l.Capacity - x.divCeil(l.Rate.Period)
	*res = Result{Limit: l.Capacity}
	take := cost
	switch {
	case m == Force:
		res.Allowed = 1
		if cost > remaining {
			b, *res = l.forceOverCapacity(x, cost, now)
			return b
		}
	case m == AtMost && cost > 0:
		take = min(cost, max(remaining, 0))
		res.Allowed = take
		if take == 0 {
			res.WaitMs = l.waitMs(x, 1)
		}
	case cost <= remaining:
		if m != AtMost {
			res.Allowed = 1
		}
		if m == Peek {
			take = 0
		}
	default:
		take = 0
		res.WaitMs = l.waitMs(x, cost)
	}
	if take > 0 {
		// used + cost is at most Capacity here, which fills within MaxFill.
		q, r := mul(take, l.Rate.Period).plus(uint128{0, uint64(b.Rem)}).divSaturating(l.Rate.Count)
		b = Bucket{FullAt: max(b.FullAt, now) + q, Rem: r}
		remaining -= take
	}
	res.Remaining = remaining
	res.ResetMs = ceilMillis(nsUntilFull(b, now))
	return b
}

// forceOverCapacity is Decide where Force goes past the capacity.
func (l BucketLimit) forceOverCapacity(usage uint128, cost, now int64) (Bucket, Result) {
	res := Result{Allowed: 1, Limit: l.Capacity}
	usage = usage.plus(mul(cost, l.Rate.Period))
	if maxUsage := l.maxUsage(); usage.greaterThan(maxUsage) {
		res.Forgotten = usage.minus(maxUsage).divCeil(l.Rate.Period)
		usage = maxUsage
	}
	b := l.bucketWithUsage(usage, now)
	res.Remaining = l.Capacity - usage.divCeil(l.Rate.Period)
	res.ResetMs = ceilMillis(nsUntilFull(b, now))
	return b, res
}

// WaitMs is how long a request of cost units has to wait until it fits, ms rounded up: 0 if
// it does now, -1 if it never will.
func (l BucketLimit) WaitMs(b Bucket, cost, now int64) int64 {
	_, x := l.usageAt(b, now)
	return l.waitMs(x, cost)
}

// waitMs is how long x = used·Period takes to leave room for cost units, or -1
// when there never is.
func (l BucketLimit) waitMs(usage uint128, cost int64) int64 {
	if cost > l.Capacity {
		return -1
	}
	return ceilMillis(usage.minus(mul(l.Capacity-cost, l.Rate.Period)).divCeil(l.Rate.Count))
}

// DecideLeak decides one request on a leaky bucket as a queue (a leaky bucket
// "as a meter" would be the token bucket seen from below). The arithmetic is
// Decide's. What differs is the wait of an allowed request: the time that what
// was queued before it takes to drain, so that a caller who holds each request
// back that long sends at a constant rate.
func (l BucketLimit) DecideLeak(b Bucket, cost int64, m Mode, now int64) (next Bucket, res Result) {
	next = l.DecideLeakInto(&res, b, cost, m, now)
	return next, res
}

// DecideLeakInto is to DecideLeak what DecideInto is to Decide.
func (l BucketLimit) DecideLeakInto(res *Result, b Bucket, cost int64, m Mode, now int64) Bucket {
	hold := nsUntilFull(b, now)
	b = l.DecideInto(res, b, cost, m, now)
	if res.Allowed > 0 {
		res.WaitMs = ceilMillis(hold)
	}
	return b
}

// Convert makes a bucket under the limit old into one under l at time now, so
// that the share used stays as it is: two callers with different limits on one
// key cannot mint units by taking turns.
//
//	used falls at the old rate up to now
//	capacity differs: used·new/old, rounded up to a multiple of 1/old.Period
//	rate differs:     rounded up to a multiple of 1/l.Period
//
// The result is cut to what Force may reach at most; forgotten is the units
// cut off, rounded up. It is an estimate only where a share would have needed
// more than 2^54 units.
func (l BucketLimit) Convert(b Bucket, old BucketLimit, now int64) (_ Bucket, forgotten int64) {
	b, x := old.usageAt(b, now)
	if l == old || x.isZero() {
		return b, 0
	}
	if l.Capacity != old.Capacity {
		x = mulDivCeil(x, l.Capacity, old.Capacity, mul(maxUsed, old.Rate.Period))
	}
	return l.rescaleUsage(x, old, now)
}

// Carry is Convert for limits that take turns on one key, as the tiers of a policy do. It keeps the units that are used
// and not their share, or a moment under a limit that fills sooner would refill the others. A ceiling of 0 makes it
// Convert.
//
// ceiling is the highest capacity among those limits. One above it has ended, and what was used of that excess is
// dropped, so that the end of a raise does not leave days of debt.
func (l BucketLimit) Carry(b Bucket, old BucketLimit, ceiling, now int64) (_ Bucket, forgotten int64) {
	if ceiling == 0 || l == old {
		return l.Convert(b, old, now)
	}
	b, x := old.usageAt(b, now)
	if x.isZero() {
		return b, 0
	}
	if ceilingUsage := mul(ceiling, old.Rate.Period); old.Capacity > ceiling && x.greaterThan(ceilingUsage) {
		debt := x.minus(mul(old.Capacity, old.Rate.Period))
		x = ceilingUsage.plus(debt)
	}
	return l.rescaleUsage(x, old, now)
}

// rescaleUsage returns the bucket under l that has x = used·old.Period at now.
func (l BucketLimit) rescaleUsage(usage uint128, old BucketLimit, now int64) (_ Bucket, forgotten int64) {
	if l.Rate.Period != old.Rate.Period {
		usage = mulDivCeil(usage, l.Rate.Period, old.Rate.Period, mul(maxUsed, l.Rate.Period))
	}
	if maxUsage := l.maxUsage(); usage.greaterThan(maxUsage) {
		forgotten = usage.minus(maxUsage).divCeil(l.Rate.Period)
		usage = maxUsage
	}
	return l.bucketWithUsage(usage, now), forgotten
}

// maxUsed is above the units any bucket may have used (Capacity + MaxUnits), so
// a share that saturates here is cut to the bound all the same.
const maxUsed = 1 << 54

// mulDivCeil is ⌈x·m/d⌉, at most sat. The product has up to 179 bits, so x is split
// into q·d + r, and ⌈x·m/d⌉ = q·m + ⌈r·m/d⌉; the last term is at most m,
// so below 2^63.
func mulDivCeil(x uint128, m, d int64, maxResult uint128) uint128 {
	q, r := x.div(d)
	top := mul(int64(q.hi), m) // q.hi is below 2^54
	if top.hi != 0 || top.lo > maxResult.hi {
		return maxResult
	}
	hi, lo := bits.Mul64(q.lo, uint64(m)) // hi is below 2^63
	// Both words are below 2^63 here, as sat.hi is below 2^53: no carry is lost.
	rest, r := mul(r, m).div(d)
	if r > 0 {
		rest.lo++
	}
	y := uint128{top.lo + hi, lo}.plus(rest)
	if y.greaterThan(maxResult) {
		return maxResult
	}
	return y
}

// Refund gives units back, never beyond full. The reply is Look's.
//
// If the request is known, only what has not refilled since is given back. In Age, up to
// Count·Age/Period units have:
//
//	min(units, of.Units − Count·Age/Period)
func (l BucketLimit) Refund(b Bucket, units int64, of Taken, now int64) (Bucket, Result) {
	_, x := l.usageAt(b, now)
	back := mul(units, l.Rate.Period)
	if of.Age > 0 {
		// Products of at most 116 and 114 bits.
		if left := mul(of.Units, l.Rate.Period).minus(mul(l.Rate.Count, of.Age)); back.greaterThan(left) {
			back = left
		}
	}
	b = l.bucketWithUsage(x.minus(back), now)
	return b, l.Look(b, now)
}

// Look is the bucket as it is at now: allowed 1, the limit, what remains and
// the time to full; wait is 0.
func (l BucketLimit) Look(b Bucket, now int64) Result {
	b, x := l.usageAt(b, now)
	return Result{
		Allowed:   1,
		Limit:     l.Capacity,
		Remaining: l.Capacity - x.divCeil(l.Rate.Period),
		ResetMs:   ceilMillis(nsUntilFull(b, now)),
	}
}

// Faster reports whether the rate of l is higher than that of other.
func (l BucketLimit) Faster(other BucketLimit) bool {
	return mul(l.Rate.Count, other.Rate.Period).greaterThan(mul(other.Rate.Count, l.Rate.Period))
}

// FillNs is how long an empty bucket takes to be full, ns: ⌈Capacity·Period/Count⌉.
func (l BucketLimit) FillNs() int64 { return mul(l.Capacity, l.Rate.Period).divCeil(l.Rate.Count) }

// Share is what one of n nodes may admit by itself while they cannot agree: the
// n-th part of the capacity, rounded down but at least 1, at the n-th part of the
// rate. All n together admit at most max(Capacity, n), and the rate. l must have
// passed Check; so does its share.
func (l BucketLimit) Share(n int64) BucketLimit {
	if n <= 1 {
		return l
	}
	s := BucketLimit{Capacity: max(1, l.Capacity/n), Rate: l.Rate}
	if l.Rate.Period <= (1<<63-1)/n {
		s.Rate.Period *= n
	} else { // a computed rate can have a period of centuries
		s.Rate.Count = max(1, l.Rate.Count/n)
	}
	if s.Check() != nil {
		// It would take too long to fill: slower is not to be had.
		s.Rate = l.Rate
	}
	return s
}

// Slowed is l at a percentage of its rate, 1 to 100. It is exact unless that is out of the bounds of Check, which l
// must have passed.
func (l BucketLimit) Slowed(percent int64) BucketLimit {
	count, parts := l.Rate.Count*percent, int64(100)
	for _, factor := range [...]int64{2, 2, 5, 5} {
		if count%factor == 0 {
			count, parts = count/factor, parts/factor
		}
	}
	s := l
	if count <= MaxUnits && l.Rate.Period <= (1<<63-1)/parts {
		s.Rate = Rate{Count: count, Period: l.Rate.Period * parts}
	} else {
		s.Rate.Count = max(1, count/parts)
	}
	if s.Check() != nil { // it would take too long to fill
		s.Rate = Rate{Count: mul(l.Capacity, l.Rate.Period).divCeil(MaxFill), Period: l.Rate.Period}
	}
	return s
}

func (q *Request) decideBucket(v *Value, now int64) (Result, bool) {
	l := BucketLimitOf(q.Limit)
	was, forgotten := v.Bucket(), int64(0)
	b := was
	if q.changesLimit(v) {
		b, forgotten = l.Carry(b, BucketLimitOf(v.Limit), q.Ceiling, now)
	}
	effective := l
	if q.Mode != Force {
		effective.Capacity = q.Admit
	}
	before := b
	var r Result
	var excessDelay int64 // by how much the delay would exceed MaxWait, ns
	if q.Kind == KindLeak {
		b, r = effective.DecideLeak(b, q.Cost, q.Mode, now)
		if q.MaxWait != 0 && q.Mode != Force {
			excessDelay = nsUntilFull(before, now) - max(q.MaxWait, 0)
		}
		if excessDelay > 0 {
			wait := effective.WaitMs(before, q.Cost, now)
			b, r = before, effective.Look(before, now)
			r.Allowed, r.WaitMs = 0, max(wait, ceilMillis(excessDelay))
			if wait < 0 {
				r.WaitMs = wait
			}
		}
	} else {
		b, r = effective.Decide(b, q.Cost, q.Mode, now)
	}
	if q.Admit != l.Capacity {
		if q.Mode == Force {
			r = q.withScaledLimit(r)
		} else if r.Refused() && excessDelay <= 0 {
			_, full := l.Decide(before, q.Cost, q.Mode, now)
			q.Reduced = !full.Refused() // of cost 0, AtMost grants 0 units
		}
	}
	if q.isReadOnly(&r) {
		return r, false
	}
	r.Forgotten += forgotten
	if b == was && !q.changesLimit(v) {
		return r, false
	}
	v.Kind, v.Limit = q.Kind, q.Limit
	v.SetBucket(b)
	return r, true
}

func (v *Value) validateBucket() error {
	l, b := BucketLimitOf(v.Limit), v.Bucket()
	if err := l.Check(); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	switch {
	case b.FullAt < 0:
		return fmt.Errorf("%w: a bucket is full at %d, before time began", ErrDamaged, b.FullAt)
	case b.Rem < 0 || b.Rem >= l.Rate.Count:
		return fmt.Errorf("%w: a bucket's remainder is %d under a rate count of %d", ErrDamaged, b.Rem, l.Rate.Count)
	case b.FullAt-MaxTime > MaxFill-1 && b.Rem > 0:
		return fmt.Errorf("%w: a bucket is full later than any can be", ErrDamaged)
	case v.W[2] != 0:
		return fmt.Errorf("%w: a bucket with more than a bucket's numbers", ErrDamaged)
	}
	return nil
}
