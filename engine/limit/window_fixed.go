package limit

// Fixed is the state of a fixed window: Count units were used in the window that began at Start (unix ns). The
// period comes from the WindowLimit of the last decision. The zero Fixed is an unused window, and an unused window
// is always returned as the zero Fixed.
type Fixed struct{ Start, Count int64 }

// Expiry returns the time (unix ns) at which the window resets under its limit l, or 0 for the zero Fixed.
func (w Fixed) Expiry(l WindowLimit) int64 {
	if w.Count == 0 {
		return 0
	}
	return w.Start + l.Period
}

// advanceFixed returns w, or the zero Fixed if w is unused or has ended by now.
func (l WindowLimit) advanceFixed(w Fixed, now int64) Fixed {
	if w.Count == 0 || now-w.Start >= l.Period {
		return Fixed{}
	}
	return w
}

// DecideFixed decides a request for cost units on a fixed window at time now. The request is allowed if the
// window's count plus cost is at most the limit. As with any fixed window, up to twice the limit can pass around a
// window boundary. The supported modes are Consume, Peek and Force.
//
// If w was written under a different period, call ConvertFixed first.
func (l WindowLimit) DecideFixed(w Fixed, cost int64, m Mode, now int64) (Fixed, Result) {
	w = l.advanceFixed(w, now)
	start := now - now%l.Period
	res := Result{Limit: l.Limit}
	switch {
	case m == Force || cost <= l.Limit-w.Count:
		res.Allowed = 1
		if m != Peek && cost > 0 {
			w.Start = start
			w.Count, res.Forgotten = l.addCapped(w.Count, cost)
		}
	case cost > l.Limit:
		res.WaitMs = -1
	default:
		res.WaitMs = ceilMillis(start + l.Period - now)
	}
	res.Remaining = l.Limit - w.Count
	if w.Count > 0 {
		res.ResetMs = ceilMillis(start + l.Period - now)
	}
	return w, res
}

// ConvertFixed converts w from the limit old to l at time now. A different Limit needs no conversion. If the period
// differs and the old window has not ended, its count moves to the new window that contains now.
func (l WindowLimit) ConvertFixed(w Fixed, old WindowLimit, now int64) Fixed {
	w = old.advanceFixed(w, now)
	if w.Count > 0 && l.Period != old.Period {
		w.Start = now - now%l.Period
	}
	return w
}

// RefundFixed subtracts units from the count, down to 0. Nothing is refunded if the original request is known
// (of.Age > 0) and was sent in an earlier window. The Result is what LookFixed would return after the refund.
func (l WindowLimit) RefundFixed(w Fixed, units int64, of Taken, now int64) (Fixed, Result) {
	w = l.advanceFixed(w, now)
	if of.Age > 0 {
		units = min(units, of.Units)
		if now-of.Age < w.Start {
			units = 0
		}
	}
	if w.Count <= units {
		w = Fixed{}
	} else {
		w.Count -= units
	}
	return w, l.LookFixed(w, now)
}

// LookFixed returns the limit, the remaining units and the time until the window resets, as of now. Allowed is
// always 1 and WaitMs 0.
func (l WindowLimit) LookFixed(w Fixed, now int64) Result {
	_, res := l.DecideFixed(w, 0, Force, now)
	return res
}
