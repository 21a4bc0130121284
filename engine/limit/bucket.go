package limit

import (
	"fmt"
	"math/bits"
)

// BucketLimit is the limit of a token or leaky bucket, which holds Capacity units and refills or drains at Rate.
type BucketLimit struct {
	Capacity int64
	Rate     Rate
}

// Check returns ErrCapacity, ErrRate or ErrFill if the limit is outside the bounds within which decisions are
// exact.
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

// BucketLimitOf is the inverse of BucketLimit.Params.
func BucketLimitOf(p Params) BucketLimit {
	return BucketLimit{Capacity: p.A, Rate: Rate{Count: p.B, Period: p.C}}
}

// Bucket is the state of a token or leaky bucket, kept as in GCRA, the generic cell rate algorithm (ITU-T I.371,
// virtual scheduling form). The number of used units is derived from the time, so refilling needs no writes:
//
//	used·Period = max(0, (FullAt − now)·Count + Rem)
//
// FullAt is GCRA's theoretical arrival time (TAT) in unix ns, at most 2^63−1. Rem/Count is the fraction of a
// nanosecond that FullAt omits, with 0 ≤ Rem < Count, which makes the state exact for every count and period.
// This file calls the product used·Period the usage.
//
// The zero Bucket is full, and a full bucket is always returned as the zero Bucket.
type Bucket struct{ FullAt, Rem int64 }

// Expiry returns the time (unix ns) at which the bucket is full and so need not be stored. It returns 0 for the
// zero Bucket.
func (b Bucket) Expiry() int64 {
	if b.Rem > 0 && b.FullAt < 1<<63-1 {
		return b.FullAt + 1
	}
	return b.FullAt
}

// usageAt returns b and its usage (used·Period) at now. Both are zero if the bucket is full.
func (l BucketLimit) usageAt(b Bucket, now int64) (Bucket, uint128) {
	left := b.FullAt - now
	if left < 0 || left|b.Rem == 0 {
		return Bucket{}, uint128{}
	}
	x := mul(left, l.Rate.Count)
	return b, x.plus(uint128{0, uint64(b.Rem)})
}

// bucketWithUsage returns the bucket that has the given usage (used·Period) at now.
func (l BucketLimit) bucketWithUsage(usage uint128, now int64) Bucket {
	if usage.isZero() {
		return Bucket{}
	}
	q, r := usage.divSaturating(l.Rate.Count)
	return Bucket{FullAt: now + min(q, 1<<63-1-now), Rem: r}
}

// nsUntilFull returns the time in ns until b is full: ⌈used·Period/Count⌉, which is FullAt − now, plus 1 if
// Rem > 0.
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

// maxUsage returns the upper bound of used·Period. A bucket may use at most Capacity + MaxUnits units, and must
// refill within MaxFill. These bounds keep the usage within 118 bits, and FullAt within an int64.
func (l BucketLimit) maxUsage() uint128 {
	units := mul(l.Capacity+MaxUnits, l.Rate.Period)
	fill := mul(MaxFill, l.Rate.Count)
	if units.greaterThan(fill) {
		return fill
	}
	return units
}

// Decide decides a request for cost units on the token bucket b at time now, using GCRA.
//
// The number of used units falls by Count per Period, down to 0. The request is allowed if used + cost ≤
// Capacity, and then adds cost to used. Because cost is an integer, the condition equals cost ≤ ⌊Capacity −
// used⌋, so rounding Remaining down cannot change the outcome. A denied request must wait until used has fallen
// to Capacity − cost:
//
//	⌈(used − (Capacity − cost))·Period / Count⌉ ns
//
// If b was written under a different limit, call Convert first. A full bucket is returned as the zero Bucket, even
// if nothing was consumed.
func (l BucketLimit) Decide(b Bucket, cost int64, m Mode, now int64) (next Bucket, res Result) {
	next = l.DecideInto(&res, b, cost, m, now)
	return next, res
}

// DecideInto is like Decide but writes the result to res. This avoids copying a Result right after it is written,
// which stalls the CPU for about as long as the division takes.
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
		// Advance GCRA's theoretical arrival time. It cannot overflow: used + take is at most Capacity here, which
		// refills within MaxFill.
		q, r := mul(take, l.Rate.Period).plus(uint128{0, uint64(b.Rem)}).divSaturating(l.Rate.Count)
		b = Bucket{FullAt: max(b.FullAt, now) + q, Rem: r}
		remaining -= take
	}
	res.Remaining = remaining
	res.ResetMs = ceilMillis(nsUntilFull(b, now))
	return b
}

// forceOverCapacity charges a request in mode Force whose cost exceeds the remaining units.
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

// WaitMs returns how long a request for cost units must wait to be allowed, in ms rounded up. It returns 0 if the
// request fits now, and -1 if it never will.
func (l BucketLimit) WaitMs(b Bucket, cost, now int64) int64 {
	_, x := l.usageAt(b, now)
	return l.waitMs(x, cost)
}

// waitMs returns the time until usage (used·Period) has fallen enough to allow cost units, or -1 if cost exceeds
// the capacity.
func (l BucketLimit) waitMs(usage uint128, cost int64) int64 {
	if cost > l.Capacity {
		return -1
	}
	return ceilMillis(usage.minus(mul(l.Capacity-cost, l.Rate.Period)).divCeil(l.Rate.Count))
}

// DecideLeak decides a request on a leaky bucket used as a queue. (A leaky bucket used as a meter is equivalent to
// a token bucket.) It runs the same GCRA arithmetic as Decide, but an allowed request also gets a wait: the time
// that the units queued ahead of it take to drain. A caller that delays each request by its wait sends at a
// constant rate.
func (l BucketLimit) DecideLeak(b Bucket, cost int64, m Mode, now int64) (next Bucket, res Result) {
	next = l.DecideLeakInto(&res, b, cost, m, now)
	return next, res
}

// DecideLeakInto is like DecideLeak but writes the result to res. See DecideInto.
func (l BucketLimit) DecideLeakInto(res *Result, b Bucket, cost int64, m Mode, now int64) Bucket {
	hold := nsUntilFull(b, now)
	b = l.DecideInto(res, b, cost, m, now)
	if res.Allowed > 0 {
		res.WaitMs = ceilMillis(hold)
	}
	return b
}

// Convert converts b from the limit old to the limit l at time now. It preserves the used fraction of the capacity,
// so that two callers with different limits on one key cannot gain units by alternating.
//
//	used falls at the old rate up to now
//	capacity differs: used·new/old, rounded up to a multiple of 1/old.Period
//	rate differs:     rounded up to a multiple of 1/l.Period
//
// The usage is capped at the maximum that Force can reach, and forgotten is the number of units above that cap,
// rounded up. forgotten is exact unless the converted usage would exceed 2^54 units.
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

// Carry is like Convert for limits that alternate on one key, such as the tiers of a policy. It preserves the
// number of used units instead of the used fraction. Otherwise a brief switch to a limit that refills faster would
// refill the other limits too. With a ceiling of 0, Carry is the same as Convert.
//
// ceiling is the highest capacity among the alternating limits. An old capacity above ceiling belongs to a limit
// that no longer applies, so the usage between ceiling and that capacity is dropped. Otherwise a temporarily raised
// limit could leave days of debt when it expires.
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

// rescaleUsage converts usage from used·old.Period to used·l.Period, caps it at maxUsage, and returns the
// resulting bucket at now.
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

// maxUsed is the number of units at which conversions saturate. It exceeds the maximum of any bucket (Capacity +
// MaxUnits), so a saturated result is still capped by maxUsage afterwards.
const maxUsed = 1 << 54

// mulDivCeil returns ⌈x·m/d⌉, capped at maxResult. The product has up to 179 bits, so x is split into q·d +
// r, and ⌈x·m/d⌉ = q·m + ⌈r·m/d⌉; the last term is at most m, so below 2^63.
func mulDivCeil(x uint128, m, d int64, maxResult uint128) uint128 {
	q, r := x.div(d)
	top := mul(int64(q.hi), m) // q.hi is below 2^54
	if top.hi != 0 || top.lo > maxResult.hi {
		return maxResult
	}
	hi, lo := bits.Mul64(q.lo, uint64(m)) // hi is below 2^63
	// top.lo + hi cannot overflow: hi is below 2^63, and top.lo ≤ maxResult.hi < 2^53.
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

// Refund gives units back to the bucket, up to its capacity. The Result is what Look would return after the refund.
//
// If the original request is known (of.Age > 0), units that may have refilled since that request are not refunded.
// Up to Count·Age/Period units refill in of.Age, so the refund is:
//
//	min(units, of.Units − Count·Age/Period)
func (l BucketLimit) Refund(b Bucket, units int64, of Taken, now int64) (Bucket, Result) {
	_, x := l.usageAt(b, now)
	back := mul(units, l.Rate.Period)
	if of.Age > 0 {
		// The two products have at most 116 and 114 bits.
		if left := mul(of.Units, l.Rate.Period).minus(mul(l.Rate.Count, of.Age)); back.greaterThan(left) {
			back = left
		}
	}
	b = l.bucketWithUsage(x.minus(back), now)
	return b, l.Look(b, now)
}

// Look returns the limit, the remaining units and the time until b is full, as of now. Allowed is always 1 and
// WaitMs 0.
func (l BucketLimit) Look(b Bucket, now int64) Result {
	b, x := l.usageAt(b, now)
	return Result{
		Allowed:   1,
		Limit:     l.Capacity,
		Remaining: l.Capacity - x.divCeil(l.Rate.Period),
		ResetMs:   ceilMillis(nsUntilFull(b, now)),
	}
}

// Faster reports whether l has a higher rate than other.
func (l BucketLimit) Faster(other BucketLimit) bool {
	return mul(l.Rate.Count, other.Rate.Period).greaterThan(mul(other.Rate.Count, l.Rate.Period))
}

// FillNs returns the time in ns that an empty bucket takes to fill: ⌈Capacity·Period/Count⌉.
func (l BucketLimit) FillNs() int64 { return mul(l.Capacity, l.Rate.Period).divCeil(l.Rate.Count) }

// Share returns the limit that each of n nodes enforces locally while the nodes cannot coordinate: 1/n of the
// capacity (rounded down, at least 1) at 1/n of the rate. Together the nodes allow a burst of at most max(Capacity,
// n), at the rate of l. The exception is a rate too slow to be divided, for which each node gets more than its
// share. If l passes Check, as it must, so does the result.
func (l BucketLimit) Share(n int64) BucketLimit {
	if n <= 1 {
		return l
	}
	s := BucketLimit{Capacity: max(1, l.Capacity/n), Rate: l.Rate}
	if l.Rate.Period <= (1<<63-1)/n {
		s.Rate.Period *= n
	} else { // Period·n would overflow: a rate parsed from a float can have a period of centuries
		s.Rate.Count = max(1, l.Rate.Count/n)
	}
	if s.Check() != nil {
		// At the divided rate the bucket would take longer than MaxFill to fill, so keep the full rate.
		s.Rate = l.Rate
	}
	return s
}

// Slowed returns l with its rate scaled to percent, which is 1 to 100. The new rate is exact unless the exact rate
// would fail Check. l must pass Check.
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
	if s.Check() != nil { // filling would take longer than MaxFill, so use the slowest valid rate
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
			q.Reduced = !full.Refused() // testing Allowed > 0 would miss an allowed AtMost request of cost 0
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
		return fmt.Errorf("%w: bucket refill time %d is negative", ErrDamaged, b.FullAt)
	case b.Rem < 0 || b.Rem >= l.Rate.Count:
		return fmt.Errorf("%w: bucket remainder %d is out of range for a rate count of %d", ErrDamaged, b.Rem, l.Rate.Count)
	case b.FullAt-MaxTime > MaxFill-1 && b.Rem > 0:
		return fmt.Errorf("%w: bucket refill time %d is too far in the future", ErrDamaged, b.FullAt)
	case v.W[2] != 0:
		return fmt.Errorf("%w: unused field of a bucket is %d, want 0", ErrDamaged, v.W[2])
	}
	return nil
}
