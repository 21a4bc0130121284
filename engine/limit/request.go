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
		return q.decideAtMost(v, c, now)
	}
	switch q.Kind {
	case KindBucket, KindLeak:
		r, store = q.decideBucket(v, now)
	case KindFixed, KindSliding:
		r, store = q.decideWindow(v, now)
	case KindLog:
		r, store, err = q.decideLog(v, c, now)
	case KindLeases:
		r, store, err = q.decideLeases(v, c, now)
	case KindCalendar:
		r, store = q.decideCalendar(v, now)
	}
	return r, store, err
}

// decideAtMost is Decide for a window in mode AtMost: it consumes min(cost, what remains). If nothing does, the
// request is refused, and the wait is that for 1 unit.
func (q *Request) decideAtMost(v *Value, c *Change, now int64) (r Result, store bool, err error) {
	look, take := *q, *q
	look.Mode, look.Cost, look.CostFollows = Force, 0, false // only tells what remains
	current, _, _ := look.Decide(v, c, now)
	take.Mode, take.Cost = Consume, min(q.Cost, max(1, current.Remaining))
	r, store, err = take.Decide(v, c, now)
	if r.Allowed > 0 {
		r.Allowed = take.Cost
	}
	q.Reduced = take.Reduced
	return r, store, err
}

// isReadOnly reports whether the request, with the answer r, leaves the value as it is.
func (q *Request) isReadOnly(r *Result) bool {
	return q.Mode == Peek || (q.Cost == 0 && !q.CostFollows && !(q.ByPolicy && r.Refused()))
}

// changesLimit says whether v was decided on under another limit.
func (q *Request) changesLimit(v *Value) bool { return v.Kind != None && v.Limit != q.Limit }

// withScaledLimit is the answer to a decision against the full limit as one against Admit
// would be: what differs is what remains. Force is decided so, as it has to leave
// the state that it would leave without a scale.
func (q *Request) withScaledLimit(r Result) Result {
	r.Remaining -= r.Limit - q.Admit
	r.Limit = q.Admit
	return r
}

// Refused says whether a decision refused: one of cost 0 may grant 0 units.
func (r *Result) Refused() bool { return r.Allowed == 0 && r.WaitMs != 0 }

// Counts reports whether a decision counts in statistics. Peek never does. Cost 0 does only if it is refused:
// callers ask with it before they know what a request costs, and charge the cost later, which then counts.
func Counts(cost int64, m Mode, refused bool) bool { return m != Peek && (cost > 0 || refused) }
