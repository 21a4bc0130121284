package limit

// Sliding is the state of a sliding window counter: Cur units were used in the window that began at Start (unix
// ns), and Prev units in the previous window. The zero Sliding is an unused window, and an unused window is always
// returned as the zero Sliding.
type Sliding struct{ Start, Prev, Cur int64 }

// Expiry returns the time (unix ns) at which both counts have expired under the limit l, or 0 for the zero Sliding.
func (s Sliding) Expiry(l WindowLimit) int64 {
	switch {
	case s.Cur > 0:
		// No overflow: the sum is at most 2^62−1 + 2·2^61, which is the largest int64.
		return s.Start + 2*l.Period
	case s.Prev > 0:
		return s.Start + l.Period
	}
	return 0
}

// advanceSliding returns s advanced to the window that contains now.
func (l WindowLimit) advanceSliding(s Sliding, now int64) Sliding {
	if s.Cur|s.Prev == 0 {
		return Sliding{}
	}
	since := now - s.Start
	if since < l.Period {
		return s
	}
	if since-l.Period >= l.Period || s.Cur == 0 {
		return Sliding{}
	}
	return Sliding{Start: s.Start + l.Period, Prev: s.Cur}
}

// weightedPrevCount returns the part of the previous window's count that still applies: ⌈Prev·(Period −
// e)/Period⌉, where e = now − Start. s must already be advanced to now.
func (l WindowLimit) weightedPrevCount(s Sliding, now int64) int64 {
	if s.Prev == 0 {
		return 0
	}
	return mul(s.Prev, s.Start+l.Period-now).divCeil(l.Period)
}

// DecideSliding decides a request for cost units at time now with the sliding window counter algorithm, as
// described by Cloudflare in 2017. It estimates the usage in the last Period from two counters, assuming that the
// previous window's requests were evenly spread:
//
//	estimate = Prev·(Period − e)/Period + Cur     e = now − Start
//
// The request is allowed if estimate + cost ≤ limit. Because cost is an integer, this equals cost ≤ ⌊limit
// − estimate⌋, the remaining units.
//
// A denied request must wait until the estimate has fallen to limit − cost. If Cur + cost ≤ limit, that happens
// in the current window, after
//
//	(Period − e) − ⌊(limit − Cur − cost)·Period/Prev⌋
//
// Otherwise it happens in the next window, as the weight of Cur falls, after
//
//	2·Period − e − ⌊(limit − cost)·Period/Cur⌋
//
// The estimate is continuous across window boundaries, so the first formula holds even if rounding to milliseconds
// passes the end of the window. The supported modes are Consume, Peek and Force. If s was written under a different
// period, call ConvertSliding first.
func (l WindowLimit) DecideSliding(s Sliding, cost int64, m Mode, now int64) (Sliding, Result) {
	s = l.advanceSliding(s, now)
	weightedPrev := l.weightedPrevCount(s, now)
	remaining := l.Limit - s.Cur - weightedPrev
	res := Result{Limit: l.Limit}
	switch {
	case m == Force || cost <= remaining:
		res.Allowed = 1
		if m != Peek && cost > 0 {
			if s.Prev|s.Cur == 0 {
				s.Start = now - now%l.Period
			}
			s.Cur, res.Forgotten = l.addCapped(s.Cur, cost)
			remaining = l.Limit - s.Cur - weightedPrev
		}
	case cost > l.Limit:
		res.WaitMs = -1
	case s.Cur+cost <= l.Limit:
		gone, _ := mul(l.Limit-s.Cur-cost, l.Period).divSaturating(s.Prev)
		res.WaitMs = ceilMillis(s.Start + l.Period - now - gone)
	default:
		gone, _ := mul(l.Limit-cost, l.Period).divSaturating(s.Cur)
		res.WaitMs = ceilMillis(s.Start + 2*l.Period - now - gone)
	}
	res.Remaining = remaining
	if end := s.Expiry(l); end > 0 {
		res.ResetMs = ceilMillis(end - now)
	}
	return s, res
}

// ConvertSliding converts s from the limit old to l at time now. A different Limit needs no conversion. If the
// period differs, the estimated usage, rounded up, becomes the count of the current window. That count is capped at
// the maximum that Force can reach, and forgotten is the number of units above the cap.
func (l WindowLimit) ConvertSliding(s Sliding, old WindowLimit, now int64) (_ Sliding, forgotten int64) {
	s = old.advanceSliding(s, now)
	if l.Period == old.Period || s.Prev|s.Cur == 0 {
		return s, 0
	}
	estimate := s.Cur + old.weightedPrevCount(s, now)
	count := min(estimate, l.maxForcedCount())
	return Sliding{Start: now - now%l.Period, Cur: count}, estimate - count
}

// RefundSliding subtracts units from the current count and then from the previous count, down to 0. If the original
// request is known (of.Age > 0), only the window in which that request was sent is refunded. The Result is what
// LookSliding would return after the refund.
func (l WindowLimit) RefundSliding(s Sliding, units int64, of Taken, now int64) (Sliding, Result) {
	s = l.advanceSliding(s, now)
	cur, prev := units, max(units-s.Cur, 0)
	if of.Age > 0 {
		cur, prev = min(units, of.Units), 0
		if sent := now - of.Age; sent < s.Start-l.Period {
			cur = 0
		} else if sent < s.Start {
			cur, prev = 0, cur
		}
	}
	s.Cur = max(s.Cur-cur, 0)
	s.Prev = max(s.Prev-prev, 0)
	if s.Cur|s.Prev == 0 {
		s = Sliding{}
	}
	return s, l.LookSliding(s, now)
}

// LookSliding returns the limit, the remaining units and the time until both counts have expired, as of now.
// Allowed is always 1 and WaitMs 0.
func (l WindowLimit) LookSliding(s Sliding, now int64) Result {
	_, res := l.DecideSliding(s, 0, Force, now)
	return res
}
