package limit

// Request is a decision to be made on a value of any kind.
type Request struct {
	Kind  Kind
	Limit Params // what the key is to remember
	Admit int64  // capacity or limit that is admitted against: at most Limit.A
	Cost  int64
	Mode  Mode
	ID    []byte // of a lease

	// MaxWait, ns, refuses a request that a leaky bucket would delay for longer; 0: no bound. See also NoWait.
	MaxWait int64

	// Ceiling is that of BucketLimit.Carry, for a bucket that has another limit so far.
	Ceiling int64

	// ByPolicy makes a refusal at cost 0 store another limit, as other refusals do. Otherwise the key would refill as
	// the old limit says, and the wait in the reply would be wrong.
	ByPolicy bool

	// CostFollows makes any request of cost 0 store another limit, because its cost will be charged under the stored one.
	CostFollows bool

	// SameWindow says that a calendar window is the stored one with other bounds, so that its count stays. It may begin
	// after now.
	SameWindow bool

	// Reduced is set by Decide when Admit has refused and Limit.A would have allowed.
	Reduced bool
}

// NoWait is the MaxWait of a request that must not be delayed at all.
const NoWait = -1

// Decide decides on v at now, unix ns: a value of the request's kind, or none. With store the
// value has changed: v is the new one, and of an object c says how. Without, v is
// as it was. Errors are those of the kind.
func (q *Request) Decide(v *Value, c *Change, now int64) (r Result, store bool, err error) {
	if q.Mode == AtMost && q.Kind > KindLeak {
		return q.atMost(v, c, now)
	}
	switch q.Kind {
	case KindBucket, KindLeak:
		r, store = q.bucket(v, now)
	case KindFixed, KindSliding:
		r, store = q.window(v, now)
	case KindLog:
		r, store, err = q.log(v, c, now)
	case KindLeases:
		r, store, err = q.leases(v, c, now)
	case KindCalendar:
		r, store = q.calendar(v, now)
	}
	return r, store, err
}

// atMost is Decide for a window in mode AtMost: it consumes min(cost, what remains). If nothing does, the
// request is refused, and the wait is that for 1 unit.
func (q *Request) atMost(v *Value, c *Change, now int64) (r Result, store bool, err error) {
	look, take := *q, *q
	look.Mode, look.Cost, look.CostFollows = Force, 0, false // only tells what remains
	is, _, _ := look.Decide(v, c, now)
	take.Mode, take.Cost = Consume, min(q.Cost, max(1, is.Remaining))
	r, store, err = take.Decide(v, c, now)
	if r.Allowed > 0 {
		r.Allowed = take.Cost
	}
	q.Reduced = take.Reduced
	return r, store, err
}

// looks reports whether the request, with the answer r, leaves the value as it is.
func (q *Request) looks(r *Result) bool {
	return q.Mode == Peek || (q.Cost == 0 && !q.CostFollows && !(q.ByPolicy && r.Refused()))
}

// converts says whether v was decided on under another limit.
func (q *Request) converts(v *Value) bool { return v.Kind != None && v.Limit != q.Limit }

// scaled is the answer to a decision against the full limit as one against Admit
// would be: what differs is what remains. Force is decided so, as it has to leave
// the state that it would leave without a scale.
func (q *Request) scaled(r Result) Result {
	r.Remaining -= r.Limit - q.Admit
	r.Limit = q.Admit
	return r
}

// Refused says whether a decision refused: one of cost 0 may grant 0 units.
func (r *Result) Refused() bool { return r.Allowed == 0 && r.WaitMs != 0 }

// Counts reports whether a decision counts in statistics. Peek never does. Cost 0 does only if it is refused:
// callers ask with it before they know what a request costs, and charge the cost later, which then counts.
func Counts(cost int64, m Mode, refused bool) bool { return m != Peek && (cost > 0 || refused) }

func (q *Request) bucket(v *Value, now int64) (Result, bool) {
	l := BucketLimitOf(q.Limit)
	was, forgotten := v.Bucket(), int64(0)
	b := was
	if q.converts(v) {
		b, forgotten = l.Carry(b, BucketLimitOf(v.Limit), q.Ceiling, now)
	}
	against := l
	if q.Mode != Force {
		against.Capacity = q.Admit
	}
	before := b
	var r Result
	var late int64 // by how much the delay would exceed MaxWait, ns
	if q.Kind == KindLeak {
		b, r = against.DecideLeak(b, q.Cost, q.Mode, now)
		if q.MaxWait != 0 && q.Mode != Force {
			late = resetNs(before, now) - max(q.MaxWait, 0)
		}
		if late > 0 {
			wait := against.WaitMs(before, q.Cost, now)
			b, r = before, against.Look(before, now)
			r.Allowed, r.WaitMs = 0, max(wait, millis(late))
			if wait < 0 {
				r.WaitMs = wait
			}
		}
	} else {
		b, r = against.Decide(b, q.Cost, q.Mode, now)
	}
	if q.Admit != l.Capacity {
		if q.Mode == Force {
			r = q.scaled(r)
		} else if r.Refused() && late <= 0 {
			_, full := l.Decide(before, q.Cost, q.Mode, now)
			q.Reduced = !full.Refused() // of cost 0, AtMost grants 0 units
		}
	}
	if q.looks(&r) {
		return r, false
	}
	r.Forgotten += forgotten
	if b == was && !q.converts(v) {
		return r, false
	}
	v.Kind, v.Limit = q.Kind, q.Limit
	v.SetBucket(b)
	return r, true
}

func (q *Request) window(v *Value, now int64) (r Result, store bool) {
	l, old := WindowLimitOf(q.Limit), WindowLimitOf(v.Limit)
	against := l
	if q.Mode != Force {
		against.Limit = q.Admit
	}
	forgotten, is := int64(0), *v
	var full Result
	if q.Kind == KindFixed {
		w := v.Fixed()
		if q.converts(v) {
			w = l.ConvertFixed(w, old, now)
		}
		before := w
		w, r = against.DecideFixed(w, q.Cost, q.Mode, now)
		is.SetFixed(w)
		if q.Admit != l.Limit && r.Refused() {
			_, full = l.DecideFixed(before, q.Cost, Peek, now)
		}
	} else {
		s := v.Sliding()
		if q.converts(v) {
			s, forgotten = l.ConvertSliding(s, old, now)
		}
		before := s
		s, r = against.DecideSliding(s, q.Cost, q.Mode, now)
		is.SetSliding(s)
		if q.Admit != l.Limit && r.Refused() {
			_, full = l.DecideSliding(before, q.Cost, Peek, now)
		}
	}
	q.Reduced = full.Allowed > 0
	if q.Mode == Force {
		r = q.scaled(r)
	}
	if q.looks(&r) {
		return r, false
	}
	r.Forgotten += forgotten
	// A refused sliding window may have rolled on: that is not stored either.
	if !q.converts(v) && (is.W == v.W || r.Allowed == 0) {
		return r, false
	}
	*v = is
	v.Kind, v.Limit = q.Kind, q.Limit
	return r, true
}

func (q *Request) log(v *Value, c *Change, now int64) (Result, bool, error) {
	l := WindowLimitOf(q.Limit)
	var conversion LogChange
	if q.converts(v) {
		conversion = l.ConvertLog(v.Log(), WindowLimitOf(v.Limit), now)
	}
	against := l
	if q.Mode != Force {
		against.Limit = q.Admit
	}
	change, r, err := against.DecideLogFrom(v.Log(), conversion.Drop, q.Cost, q.Mode, now)
	if err != nil {
		return r, false, err
	}
	if q.Mode == Force {
		r = q.scaled(r)
	} else if q.Admit != l.Limit && r.Refused() {
		_, full, _ := l.DecideLogFrom(v.Log(), conversion.Drop, q.Cost, Peek, now)
		q.Reduced = full.Allowed > 0
	}
	if q.looks(&r) {
		return r, false, nil
	}
	if change == (LogChange{}) {
		change = conversion
	}
	c.Log = change
	return r, change != (LogChange{}) || q.converts(v), nil
}

func (q *Request) leases(v *Value, c *Change, now int64) (Result, bool, error) {
	l := LeaseLimitOf(q.Limit)
	against := l
	against.Limit = q.Admit
	change, r, err := against.Acquire(v.Leases(), q.ID, q.Cost, q.Mode, now)
	if err != nil {
		return r, false, err
	}
	if q.Admit != l.Limit && r.Refused() {
		_, full, err := l.Acquire(v.Leases(), q.ID, q.Cost, Peek, now)
		q.Reduced = err == nil && full.Allowed > 0
	}
	if q.looks(&r) || (r.Allowed == 0 && !q.converts(v)) {
		return r, false, nil
	}
	c.Lease = change
	return r, true, nil
}
