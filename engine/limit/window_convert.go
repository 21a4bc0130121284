package limit

// A sliding log and a sliding window enforce the same kind of limit, so WINDOW converts a key from one to the other.
// Its callers may alternate between the two, which Value.As would not survive. As caps the usage at the new limit, so
// each round trip would free units. It also treats all usage as new, so nothing would ever expire. The conversion
// here keeps the whole count, and keeps the units of the previous aligned window apart from those of the current one.

// MaxDefaultLogLimit is the largest limit for which a window of no stated kind is a sliding log. Such a log takes at
// most 24 kB.
const MaxDefaultLogLimit = 1000

// DefaultKind returns the kind of a window whose caller names none: the exact sliding log if that takes little
// memory, and otherwise the sliding window.
func (l WindowLimit) DefaultKind() Kind {
	if l.Limit <= MaxDefaultLogLimit {
		return KindLog
	}
	return KindSliding
}

// AreLogAndSliding reports whether one of the kinds is KindLog and the other KindSliding.
func AreLogAndSliding(a, b Kind) bool {
	return (a == KindLog && b == KindSliding) || (a == KindSliding && b == KindLog)
}

// ReplaceWindow is like Replace, if AreLogAndSliding is true for the kinds of q and v. A converted log may need two
// entries, so the caller must apply previous to an empty log before c, unless previous is the zero LogChange.
func (q *Request) ReplaceWindow(v *Value, c *Change, now int64) (r Result, previous LogChange, store bool) {
	l := WindowLimitOf(q.Limit)
	start := now - now%l.Period
	prev, cur := l.splitUsage(v, now)
	*v = Value{Kind: q.Kind, Limit: q.Limit}
	switch {
	case prev+cur == 0:
		*v = Value{}
		r, store, _ = q.Decide(v, c, now) // only leases return errors
		return r, previous, store
	case q.Kind == KindSliding:
		// Scale the previous count up, so that its weighted part is prev.
		scaled, _ := mul(prev, l.Period).divSaturating(start + l.Period - now)
		v.SetSliding(Sliding{Start: start, Prev: min(scaled, l.maxForcedCount()), Cur: cur})
	default:
		if prev > 0 {
			previous = LogChange{At: start - 1, Cost: prev}
		}
		g := new(Log)
		g.Apply(previous)
		g.Apply(LogChange{At: now, Cost: cur})
		v.Object = g
	}
	r, charged, _ := q.Decide(v, c, now)
	if q.isReadOnly(&r) {
		*v = Value{}
		return r, LogChange{}, false
	}
	if q.Kind == KindLog {
		if charged {
			cur += c.Log.Cost
		}
		*v, c.Log = Value{}, LogChange{At: now, Cost: cur}
	}
	return r, previous, true
}

// splitUsage returns the units of the log or sliding window v that count under l: those of l's previous aligned
// window, and those of its current one.
func (l WindowLimit) splitUsage(v *Value, now int64) (prev, cur int64) {
	old := WindowLimitOf(v.Limit)
	if v.Kind == KindSliding {
		s, _ := l.ConvertSliding(v.Sliding(), old, now)
		prev, cur = l.weightedPrevCount(s, now), s.Cur
	} else if g := v.Log(); g.Len() > 0 {
		first, start := l.ConvertLog(g, old, now).Drop, now-now%l.Period
		split := g.search(first, func(e *LogEntry) bool { return e.At >= start })
		prev, cur = g.Between(first, split), g.Between(split, g.Len())
	}
	cur = min(cur, l.maxForcedCount())
	return min(prev, l.maxForcedCount()-cur), cur
}

// AgeOfMerged returns the Taken.Age that refunds a request which a sliding window counted at time at, before
// ReplaceWindow converted that window to g. The request's units are part of the first entry since then.
func (g *Log) AgeOfMerged(at, now int64) int64 {
	if i := g.search(0, func(e *LogEntry) bool { return e.At >= at }); i < g.Len() {
		at = g.entry(i).At
	}
	return max(now-at, 1)
}
