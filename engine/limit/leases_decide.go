package limit

import (
	"errors"
)

// ErrTTL reports a lease TTL that is out of range.
var ErrTTL = errors.New("ttl must be 1 ms to 2^61 ns (about 73 years)")

// ErrLeaseCost is an error from Acquire. No decision is made when Acquire returns it.
var ErrLeaseCost = errors.New("a lease with this ID already exists with a different cost")

// LeaseLimit is a concurrency limit: leases may hold up to Limit units at a time. A lease expires after TTL (ns)
// unless it is renewed, so the units of a crashed holder are freed.
type LeaseLimit struct{ Limit, TTL int64 }

// Check returns ErrLimit or ErrTTL if the limit is outside the bounds within which decisions are exact.
func (l LeaseLimit) Check() error {
	switch {
	case l.Limit < 1 || l.Limit > MaxUnits:
		return ErrLimit
	case l.TTL < MinPeriod || l.TTL > MaxPeriod:
		return ErrTTL
	}
	return nil
}

// Params is the limit in stored form.
func (l LeaseLimit) Params() Params { return Params{A: l.Limit, C: l.TTL} }

// LeaseLimitOf is the inverse of LeaseLimit.Params.
func LeaseLimitOf(p Params) LeaseLimit { return LeaseLimit{Limit: p.A, TTL: p.C} }

// Acquire decides a request for a lease of cost units at time now. The request is allowed if cost plus the units of
// all live leases is at most the limit. For a denied request, WaitMs is the time until enough leases have expired.
// ResetMs is the time until all have expired.
//
// If id names a live lease, Acquire renews it to expire TTL from now, even if that is sooner than before, and even
// if the limit was lowered. If cost differs from that lease's cost, Acquire returns ErrLeaseCost.
//
// g is not modified and may be nil. Pass the returned change, which aliases id, to Apply. The supported modes are
// Peek and Consume. Consume requires an id of 1 to MaxLeaseID bytes. Peek and cost 0 change nothing, and cost 0
// ignores id. A key with MaxLeases leases is denied another, whatever the limit.
//
// Acquire scans the leases that have expired but are not yet dropped. A denial also scans either the leases that
// must expire or the leases that may stay, whichever hold fewer units.
func (l LeaseLimit) Acquire(g *Leases, id []byte, cost int64, m Mode, now int64) (LeaseChange, Result, error) {
	first, units := g.findUnexpired(now)
	res := l.baseResult(g, units, now)
	held := -1
	if cost > 0 {
		held = g.findLiveSlot(id, now)
	}
	switch {
	case held >= 0:
		if g.cellInSlot(held).cost() != cost {
			return LeaseChange{}, Result{}, ErrLeaseCost
		}
	case cost > l.Limit:
		res.WaitMs = -1
		return LeaseChange{}, res, nil
	case cost > res.Remaining:
		res.WaitMs = ceilMillis(g.timeWhenUnitsFallTo(first, units, l.Limit-cost) - now)
		return LeaseChange{}, res, nil
	case cost > 0 && g.Len()-first >= MaxLeases:
		res.Remaining, res.WaitMs = 0, ceilMillis(g.cellAt(first).expiry()-now)
		return LeaseChange{}, res, nil
	}
	res.Allowed = 1
	if m == Peek || cost == 0 {
		return LeaseChange{}, res, nil
	}
	if held < 0 {
		res.Remaining -= cost
	}
	c := LeaseChange{Now: now, ID: id, Cost: cost, Expiry: now + l.TTL}
	// ResetMs runs until the last lease expires. Ignore the old expiry of the lease that is being renewed.
	end, last := c.Expiry, g.Len()-1
	if last >= 0 && g.slotAt(last) == held {
		last--
	}
	if last >= 0 {
		end = max(end, g.cellAt(last).expiry())
	}
	res.ResetMs = ceilMillis(end - now)
	return c, res, nil
}

// timeWhenUnitsFallTo returns the time at which expiring leases bring the held units down to target or below. The
// arguments first and units are the results of findUnexpired, and units must exceed target.
func (g *Leases) timeWhenUnitsFallTo(first int, units, target int64) int64 {
	// Scan from the nearer end. Usually only a few leases must expire, but after the limit was lowered it can be
	// nearly all of them.
	if units-target <= target {
		for i := first; ; i++ {
			c := g.cellAt(i)
			units -= c.cost()
			if units <= target {
				return c.expiry()
			}
		}
	}
	for i := g.Len() - 1; ; i-- {
		c := g.cellAt(i)
		target -= c.cost()
		if target < 0 {
			return c.expiry()
		}
	}
}

// Renew returns a change that makes the lease with the given ID expire ttl (ns) from now, or false if no such lease
// is live. g is not modified and may be nil. Pass the change, which aliases id, to Apply.
func Renew(g *Leases, id []byte, ttl, now int64) (LeaseChange, bool) {
	s := g.findLiveSlot(id, now)
	if s < 0 {
		return LeaseChange{}, false
	}
	return LeaseChange{Now: now, ID: id, Cost: g.cellInSlot(s).cost(), Expiry: now + ttl}, true
}

// Release returns a change that removes the lease with the given ID, or false if no such lease is live. g is not
// modified and may be nil. Pass the change, which aliases id, to Apply.
func Release(g *Leases, id []byte, now int64) (LeaseChange, bool) {
	if g.findLiveSlot(id, now) < 0 {
		return LeaseChange{}, false
	}
	return LeaseChange{Now: now, ID: id}, true
}

// Look returns the limit, the remaining units and the time until all leases expire, as of now. Allowed is always 1
// and WaitMs 0.
func (l LeaseLimit) Look(g *Leases, now int64) Result {
	_, units := g.findUnexpired(now)
	res := l.baseResult(g, units, now)
	res.Allowed = 1
	return res
}

// baseResult returns a Result with Limit, Remaining and ResetMs set. units is the total held by live leases.
func (l LeaseLimit) baseResult(g *Leases, units, now int64) Result {
	res := Result{Limit: l.Limit, Remaining: l.Limit - units}
	if units > 0 {
		res.ResetMs = ceilMillis(g.Expiry() - now)
	}
	return res
}

func (q *Request) decideLeases(v *Value, c *Change, now int64) (Result, bool, error) {
	l := LeaseLimitOf(q.Limit)
	effective := l
	effective.Limit = q.Admit
	change, r, err := effective.Acquire(v.Leases(), q.ID, q.Cost, q.Mode, now)
	if err != nil {
		return r, false, err
	}
	if q.Admit != l.Limit && r.Refused() {
		_, full, err := l.Acquire(v.Leases(), q.ID, q.Cost, Peek, now)
		q.Reduced = err == nil && full.Allowed > 0
	}
	if q.isReadOnly(&r) || (r.Allowed == 0 && !q.changesLimit(v)) {
		return r, false, nil
	}
	c.Lease = change
	return r, true, nil
}
