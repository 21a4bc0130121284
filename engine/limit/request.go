package limit

// Request holds the parameters of a rate limit decision, for any algorithm.
type Request struct {
	Kind  Kind
	Limit Params // the limit to store with the key
	Admit int64  // the capacity or limit to enforce, after scaling; at most Limit.A
	Cost  int64
	Mode  Mode
	ID    []byte // lease ID, for KindLeases

	// MaxWait is the longest delay, in ns, that a leaky bucket may impose. A request that would wait longer is
	// denied. 0 means no bound; see also NoWait.
	MaxWait int64

	// Ceiling is passed to BucketLimit.Carry if the bucket was stored under a different limit.
	Ceiling int64

	// ByPolicy makes a denied request store its Limit with the key even if Cost is 0, as other denials do.
	// Otherwise, after a change of the limit, the key would keep refilling under the old one, and the reported wait
	// would be wrong.
	ByPolicy bool

	// CostFollows makes a request of cost 0 update the key's stored limit even if it is allowed. The real cost is
	// charged later, under the stored limit.
	CostFollows bool

	// SameWindow means that Limit only moves the bounds of the stored calendar window, so the window's count is
	// kept. The new start may be in the future.
	SameWindow bool

	// Reduced is set by Decide if the request was denied under Admit, but the full Limit.A would have allowed it.
	Reduced bool
}

// NoWait is the MaxWait of a request that must not be delayed at all.
const NoWait = -1

// Decide decides the request against v at now (unix ns). v must have the request's kind or be the zero Value. If
// store is true, the caller must store the updated v or, for a kind with an Object, apply c. If store is false, v
// is unchanged. The possible errors depend on the algorithm.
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

// decideAtMost implements mode AtMost for windows: it consumes min(cost, remaining units). If no units remain, the
// request is denied, with the wait for 1 unit.
func (q *Request) decideAtMost(v *Value, c *Change, now int64) (r Result, store bool, err error) {
	look, take := *q, *q
	look.Mode, look.Cost, look.CostFollows = Force, 0, false // a read-only request for the remaining units
	current, _, _ := look.Decide(v, c, now)
	take.Mode, take.Cost = Consume, min(q.Cost, max(1, current.Remaining))
	r, store, err = take.Decide(v, c, now)
	if r.Allowed > 0 {
		r.Allowed = take.Cost
	}
	q.Reduced = take.Reduced
	return r, store, err
}

// isReadOnly reports whether the request, given its result r, must leave the value unchanged.
func (q *Request) isReadOnly(r *Result) bool {
	return q.Mode == Peek || (q.Cost == 0 && !q.CostFollows && !(q.ByPolicy && r.Refused()))
}

// changesLimit reports whether v is stored under a different limit than q.Limit.
func (q *Request) changesLimit(v *Value) bool { return v.Kind != None && v.Limit != q.Limit }

// withScaledLimit converts r from a result under the full limit to one under the scaled limit, q.Admit. This is
// needed in mode Force, which decides under the full limit so that the stored state does not depend on the scale.
func (q *Request) withScaledLimit(r Result) Result {
	r.Remaining -= r.Limit - q.Admit
	r.Limit = q.Admit
	return r
}

// Refused reports whether the request was denied. Allowed == 0 alone does not imply that, because AtMost allows a
// request of cost 0 with 0 units.
func (r *Result) Refused() bool { return r.Allowed == 0 && r.WaitMs != 0 }

// Counts reports whether a decision is included in statistics. Peek never is. A request of cost 0 is included only
// if it is denied: callers check with cost 0 before they know the real cost, and the later charge is counted
// instead.
func Counts(cost int64, m Mode, refused bool) bool { return m != Peek && (cost > 0 || refused) }
