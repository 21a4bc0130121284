package limit

// As returns a counter of another algorithm that has the usage of v at now, up to the whole limit p. The units count
// as if they were taken now. Leases are held and not used, so nothing carries over from or to them, nor from or to a
// lifetime quota. The result is no
// value if nothing carries over, and has no ban.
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

// Replace is Decide for a counter of another algorithm, which it converts with As. A refusal stores the conversion
// too, so that its wait is right. Afterwards v has no object, so c is a change to an empty one, and without store v
// is no value.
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
