package limit

// As converts v to a counter of algorithm k with the limit p. The current usage of v carries over, capped at the
// new limit, and counts as if it had just been consumed. A ban is not copied.
//
// Nothing carries over if either counter is a lifetime quota or a concurrency limit (leases hold units rather than
// consume them). If nothing carries over, As returns the zero Value.
func (v *Value) As(k Kind, p Params, now int64) Value {
	r := v.Look(now)
	used := min(r.Limit-r.Remaining, p.A)
	lifetime := (k == KindCalendar && p.C == LifetimeEnd) || (v.Kind == KindCalendar && v.Limit.C == LifetimeEnd)
	if used <= 0 || k == KindLeases || v.Kind == KindLeases || lifetime {
		return Value{}
	}
	next := Value{Kind: k, Limit: p}
	switch k {
	case KindBucket, KindLeak:
		next.SetBucket(BucketLimitOf(p).bucketWithUsage(mul(used, p.C), now))
	case KindFixed:
		next.SetFixed(Fixed{Start: now - now%p.C, Count: used})
	case KindSliding:
		next.SetSliding(Sliding{Start: now - now%p.C, Cur: used})
	case KindCalendar:
		next.W[0] = used
	case KindLog:
		g := new(Log)
		g.Apply(LogChange{At: now, Cost: used})
		next.Object = g
	}
	return next
}

// Replace is like Decide for a counter of a different algorithm, which it first converts with As. The conversion is
// stored even for a denied request, so that the reported wait is correct. On return v has no Object, so c applies
// to an empty Object. If store is false, v is the zero Value.
func (q *Request) Replace(v *Value, c *Change, now int64) (r Result, store bool, err error) {
	*v = v.As(q.Kind, q.Limit, now)
	if v.Kind == None {
		return q.Decide(v, c, now)
	}
	r, store, err = q.Decide(v, c, now)
	switch {
	case err != nil || q.isReadOnly(&r):
		*v = Value{}
		return r, false, err
	case q.Kind == KindLog:
		_, units := v.Log().At(0)
		if store {
			units += c.Log.Cost
		}
		*v, c.Log = Value{}, LogChange{At: now, Cost: units}
	}
	return r, true, nil
}
