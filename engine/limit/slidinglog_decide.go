package limit

// DecideLog decides one request of cost units in a sliding log at time now. It
// is exact: every admitted (time, cost) counts while now < time + Period. The
// request is allowed when their sum and cost are at most the limit. The wait
// of a refused one is the time until enough of the oldest have left, the reset
// the time until the newest has.
//
// The log is not changed and may be nil; Apply the change that is returned.
// Entries that have left the window are dropped by an admission only. Modes
// are Consume, Peek and Force. Only Force can fill a log to MaxLogEntries, and then
// adds to the newest entry. The error is always nil. It takes O(log n).
//
// The log must be one under l's period: see ConvertLog.
func (l WindowLimit) DecideLog(g *Log, cost int64, m Mode, now int64) (LogChange, Result, error) {
	return l.DecideLogFrom(g, 0, cost, m, now)
}

// DecideLogFrom is DecideLog for a log of which the skip oldest entries are to
// be seen as dropped already: the Drop of a ConvertLog that was not applied,
// because the request turns out to change nothing. A change that is returned
// counts from the log as it is, so it drops these entries too.
func (l WindowLimit) DecideLogFrom(g *Log, skip int, cost int64, m Mode, now int64) (LogChange, Result, error) {
	var c LogChange
	first, sum := l.liveLogRange(g, skip, now)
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
		// The first entry whose leaving leaves at most limit − cost.
		newest := g.entry(g.n - 1).Sum
		maxSum := uint64(l.Limit - cost)
		i := g.search(first, func(e *LogEntry) bool { return newest-e.Sum <= maxSum })
		res.WaitMs = ceilMillis(g.entry(i).At + l.Period - now)
	}
	res.Remaining = l.Limit - sum
	res.ResetMs = ceilMillis(reset)
	return c, res, nil
}

// liveLogRange is the first entry, not before skip, that still counts at now, and the
// sum of it and those after it.
func (l WindowLimit) liveLogRange(g *Log, skip int, now int64) (first int, sum int64) {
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

// ConvertLog makes a log under the limit old into one under l at time now:
// what has left under the old period is dropped, then what has under the new.
// Another limit simply applies.
func (l WindowLimit) ConvertLog(g *Log, old WindowLimit, now int64) LogChange {
	first, _ := old.liveLogRange(g, 0, now)
	first, _ = l.liveLogRange(g, first, now)
	return LogChange{Drop: first}
}

// RefundLog takes units off the newest entries, never below 0. The log is not
// changed and may be nil; Apply the change that is returned. The reply is as
// LookLog will be after it.
//
// If the request is known, units are taken off its entry and then off older ones. Its entry is the
// first one from when it was sent on: a younger one stays in the window for longer, and so would the
// refund. Nothing is given back if the entry may have left the window already, or if more than
// maxLogMoved entries came after it.
func (l WindowLimit) RefundLog(g *Log, units int64, of Taken, now int64) (LogChange, Result) {
	first, sum := l.liveLogRange(g, 0, now)
	end, refundable := g.Len(), sum // units come from entries before end, which have most together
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
		// What is left of them ends with the first entry that brings the sum to this.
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

// LookLog is the log as it is at now: allowed 1, the limit, what remains and
// the time until it is empty; wait is 0.
func (l WindowLimit) LookLog(g *Log, now int64) Result {
	_, res, _ := l.DecideLog(g, 0, Force, now)
	return res
}

// LiveLog is how many entries count at now.
func (l WindowLimit) LiveLog(g *Log, now int64) int {
	first, _ := l.liveLogRange(g, 0, now)
	return g.Len() - first
}

// Until is that of Object.
func (g *Log) Until(p Params) int64 { return WindowLimitOf(p).ExpiryLog(g) }

// ExpiryLog is the first instant (unix ns) from which on a log under l is
// empty; 0 if it is.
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

// Bounds of a refund to a sliding log when the request is known.
const (
	// The log has the time of the decision, which is up to this much later than the request was
	// sent, ns.
	maxDelay = 1_000_000_000
	// All entries after the request's are written again, so there may be this many of them.
	maxLogMoved = 10_000
)
