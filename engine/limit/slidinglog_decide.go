package limit

// DecideLog decides a request for cost units on a sliding log at time now. The algorithm is exact: each entry
// counts while now < its time + Period. The request is allowed if the sum of those entries plus cost is at most the
// limit. For a denied request, WaitMs is the time until enough entries have expired. ResetMs is the time until all
// have expired.
//
// g is not modified and may be nil; pass the returned change to Apply. Only an allowed request drops expired
// entries. The supported modes are Consume, Peek and Force. Only Force can fill a log to MaxLogEntries, after which
// costs are added to the newest entry. The error is always nil. It takes O(log n) time.
//
// If g was written under a different period, call ConvertLog first.
func (l WindowLimit) DecideLog(g *Log, cost int64, m Mode, now int64) (LogChange, Result, error) {
	return l.DecideLogFrom(g, 0, cost, m, now)
}

// DecideLogFrom is like DecideLog but ignores the entries before index skip. Pass the Drop count from ConvertLog as
// skip to decide without first applying the conversion, since the request may turn out to change nothing. A nonzero
// returned change also drops the skipped entries.
func (l WindowLimit) DecideLogFrom(g *Log, skip int, cost int64, m Mode, now int64) (LogChange, Result, error) {
	var c LogChange
	first, sum := l.findUnexpiredEntries(g, skip, now)
	res := Result{Limit: l.Limit}
	reset := int64(0)
	if sum > 0 {
		reset = g.entry(g.n-1).At + l.Period - now
	}
	switch {
	case m == Force || cost <= l.Limit-sum:
		res.Allowed = 1
		if m == Peek {
			break
		}
		total, lost := l.addCapped(sum, cost)
		res.Forgotten = lost
		if total == sum {
			break
		}
		c = LogChange{Drop: first, At: now, Cost: total - sum}
		if n := g.Len(); n-first >= MaxLogEntries {
			c.At = g.entry(n - 1).At
		}
		sum, reset = total, c.At+l.Period-now
	case cost > l.Limit:
		res.WaitMs = -1
	default:
		// Find the first entry whose expiry brings the sum down to limit − cost or less.
		newest := g.entry(g.n - 1).Sum
		maxSum := uint64(l.Limit - cost)
		i := g.search(first, func(e *LogEntry) bool { return newest-e.Sum <= maxSum })
		res.WaitMs = ceilMillis(g.entry(i).At + l.Period - now)
	}
	res.Remaining = l.Limit - sum
	res.ResetMs = ceilMillis(reset)
	return c, res, nil
}

// findUnexpiredEntries returns the index of the first unexpired entry at or after skip, and the total cost of the entries
// from that index on.
func (l WindowLimit) findUnexpiredEntries(g *Log, skip int, now int64) (first int, sum int64) {
	n := g.Len()
	if skip >= n {
		return n, 0
	}
	left := now - l.Period
	first = g.search(skip, func(e *LogEntry) bool { return e.At > left })
	if first < n {
		sum = int64(g.entry(n-1).Sum - g.sumBefore(first))
	}
	return first, sum
}

// ConvertLog returns the change that converts g from the limit old to l at time now: it drops the entries that have
// expired under either period. A different Limit needs no conversion.
func (l WindowLimit) ConvertLog(g *Log, old WindowLimit, now int64) LogChange {
	first, _ := old.findUnexpiredEntries(g, 0, now)
	first, _ = l.findUnexpiredEntries(g, first, now)
	return LogChange{Drop: first}
}

// RefundLog subtracts units from the newest entries, down to an empty log. g is not modified and may be nil; pass
// the returned change to Apply. The Result is what LookLog would return after the change.
//
// If the original request is known (of.Age > 0), the units are subtracted from that request's entry and then from
// older entries. The request's entry is taken to be the first one recorded within maxDelay after the request was
// sent. Refunding a newer entry, which expires later, would free the units for too long. Nothing is refunded if the
// entry may already have expired, or if more than maxLogMoved entries follow it.
func (l WindowLimit) RefundLog(g *Log, units int64, of Taken, now int64) (LogChange, Result) {
	first, sum := l.findUnexpiredEntries(g, 0, now)
	end, refundable := g.Len(), sum // only the entries before index end can be refunded; refundable is their total cost
	if of.Age > 0 && sum > 0 {
		sent := now - of.Age
		end = g.search(first, func(e *LogEntry) bool { return e.At >= sent })
		if end < g.n && g.entry(end).At <= sent+maxDelay {
			end++
		}
		refundable = g.Between(first, end)
		units = min(units, of.Units)
		if of.Age >= l.Period || g.n-end > maxLogMoved {
			units = 0
		}
	}
	units = min(units, refundable)
	c := LogChange{Drop: first}
	if units == refundable {
		c.Drop = end
	} else if units > 0 {
		// Find the last entry that survives the refund: the first whose cumulative cost reaches the units that are
		// left.
		left := uint64(refundable - units)
		base := g.sumBefore(first)
		last := g.search(first, func(e *LogEntry) bool { return e.Sum-base >= left })
		c.Pop = end - 1 - last
		c.Trim = int64(g.entry(last).Sum - base - left)
		c.Keep = g.n - end
	}
	res := Result{Allowed: 1, Limit: l.Limit, Remaining: l.Limit - (sum - units)}
	if newest := g.Len() - 1; sum > units {
		if c.Keep == 0 {
			newest -= c.Pop
		}
		res.ResetMs = ceilMillis(g.entry(newest).At + l.Period - now)
	}
	return c, res
}

// LookLog returns the limit, the remaining units and the time until the log is empty, as of now. Allowed is always
// 1 and WaitMs 0.
func (l WindowLimit) LookLog(g *Log, now int64) Result {
	_, res, _ := l.DecideLog(g, 0, Force, now)
	return res
}

// LiveLog returns the number of entries that have not expired by now.
func (l WindowLimit) LiveLog(g *Log, now int64) int {
	first, _ := l.findUnexpiredEntries(g, 0, now)
	return g.Len() - first
}

// Until implements Object.
func (g *Log) Until(p Params) int64 { return WindowLimitOf(p).ExpiryLog(g) }

// ExpiryLog returns the time (unix ns) at which the last entry of g expires under l, or 0 if g is empty.
func (l WindowLimit) ExpiryLog(g *Log) int64 {
	if g.Len() == 0 {
		return 0
	}
	return g.entry(g.n-1).At + l.Period
}

func (q *Request) decideLog(v *Value, c *Change, now int64) (Result, bool, error) {
	l := WindowLimitOf(q.Limit)
	var conversion LogChange
	if q.changesLimit(v) {
		conversion = l.ConvertLog(v.Log(), WindowLimitOf(v.Limit), now)
	}
	effective := l
	if q.Mode != Force {
		effective.Limit = q.Admit
	}
	change, r, err := effective.DecideLogFrom(v.Log(), conversion.Drop, q.Cost, q.Mode, now)
	if err != nil {
		return r, false, err
	}
	if q.Mode == Force {
		r = q.withScaledLimit(r)
	} else if q.Admit != l.Limit && r.Refused() {
		_, full, _ := l.DecideLogFrom(v.Log(), conversion.Drop, q.Cost, Peek, now)
		q.Reduced = full.Allowed > 0
	}
	if q.isReadOnly(&r) {
		return r, false, nil
	}
	if change == (LogChange{}) {
		change = conversion
	}
	c.Log = change
	return r, change != (LogChange{}) || q.changesLimit(v), nil
}

// Bounds for refunding a specific request (see Taken) to a sliding log.
const (
	// maxDelay is the longest assumed delay, in ns, between sending a request and the timestamp of its log entry.
	maxDelay = 1_000_000_000
	// maxLogMoved is the maximum number of entries after the refunded one, because a refund rewrites them all.
	maxLogMoved = 10_000
)
