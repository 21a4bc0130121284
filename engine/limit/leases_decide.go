package limit

import (
	"errors"
)

// ErrTTL is what is wrong with a time that leases cannot live for.
var ErrTTL = errors.New("ttl must be 1 ms to 2^61 ns (about 73 years)")

// What can stop an Acquire. Nothing was decided then.
var (
	// Deprecated: nothing returns ErrLeasesFull, because a lease beyond MaxLeases is refused.
	ErrLeasesFull = errors.New("a key holds at most 65536 leases")

	ErrLeaseCost = errors.New("the id has a lease of another cost")
)

// LeaseLimit is a limit on what is held at a time: Limit units, in leases that
// run out after TTL (ns) unless they are renewed, so that a holder that crashed
// frees its place.
type LeaseLimit struct{ Limit, TTL int64 }

// Check says whether the limit is within the bounds for which decisions are
// exact: ErrLimit or ErrTTL.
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

// LeaseLimitOf is the limit that Params stored.
func LeaseLimitOf(p Params) LeaseLimit { return LeaseLimit{Limit: p.A, TTL: p.C} }

// Acquire decides one request for a lease of cost units at time now. It is
// allowed when the costs of all that live and cost are at most the limit. The
// wait of a refused one is the time until enough leases have run out, the reset
// the time until all have.
//
// With the id of a lease that lives it renews that: the lease then runs out TTL
// from now, be that sooner or later than before. A lowered limit does not refuse
// it. Another cost than the lease has is ErrLeaseCost.
//
// The leases are not changed and may be nil; Apply the change that is returned. It
// shares the memory of id. Modes are Consume, for which id must have 1 to MaxLeaseID
// bytes, and Peek. Peek and cost 0 change nothing; with cost 0 the id does not
// matter. A key with MaxLeases leases refuses another, whatever the limit.
//
// It takes time for the leases that have run out but are not dropped yet, and, if it is
// refused, for those that have to run out or those that may stay, whichever hold less.
func (l LeaseLimit) Acquire(g *Leases, id []byte, cost int64, m Mode, now int64) (LeaseChange, Result, error) {
	first, units := g.liveRange(now)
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
	// The last to run out is this one or the last of the others.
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

// timeWhenUnitsFallTo is when so many of the leases from first on have run out that the others
// hold at most room. They hold units now, which is more.
func (g *Leases) timeWhenUnitsFallTo(first int, units, target int64) int64 {
	// Mostly few have to run out. Where most have to, under a limit that was
	// lowered, few stay.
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

// Renew lets the lease with that id run out ttl (ns) from now. It is false, and
// changes nothing, if there is none that lives. The leases are not changed and may
// be nil; Apply the change that is returned, which shares the memory of id.
func Renew(g *Leases, id []byte, ttl, now int64) (LeaseChange, bool) {
	s := g.findLiveSlot(id, now)
	if s < 0 {
		return LeaseChange{}, false
	}
	return LeaseChange{Now: now, ID: id, Cost: g.cellInSlot(s).cost(), Expiry: now + ttl}, true
}

// Release ends the lease with that id. It is false, and changes nothing, if there
// is none that lives. The leases are not changed and may be nil; Apply the change
// that is returned, which shares the memory of id.
func Release(g *Leases, id []byte, now int64) (LeaseChange, bool) {
	if g.findLiveSlot(id, now) < 0 {
		return LeaseChange{}, false
	}
	return LeaseChange{Now: now, ID: id}, true
}

// Look is the leases as they are at now: allowed 1, the limit, what remains and
// the time until all have run out; wait is 0.
func (l LeaseLimit) Look(g *Leases, now int64) Result {
	_, units := g.liveRange(now)
	res := l.baseResult(g, units, now)
	res.Allowed = 1
	return res
}

// baseResult is the part of a reply that says how the leases are, which hold units now.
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
