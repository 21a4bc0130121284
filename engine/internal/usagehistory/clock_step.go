package usagehistory

import (
	"slices"

	"github.com/stint-dev/stint/engine/limit"
)

// A usage history does not expire on its own, because a single forward clock jump would then delete all histories.
// An explicit write must first release the history, which expires some time later.

// releasedEpoch is the Head.Epoch that marks a history as released, that is, allowed to expire. Recording a request
// overwrites Epoch with the policy's epoch, which never has this value, and so cancels the release.
const releasedEpoch = limit.MaxBan

// Margin is the tolerance for misdated usage, in ns: a period's first request may precede the period's start by
// this much. It covers the 5 s of clock skew that a cluster tolerates, in either direction.
const Margin = 10 * second

// Released reports whether the history has been released, and so will expire at Expires.
func (h *Head) Released() bool { return h.Epoch == releasedEpoch }

// Release lets the history expire at the given time, in unix ns.
func (h *Head) Release(at int64) { h.Epoch, h.Expires = releasedEpoch, at }

// Retain keeps the history at least until the given time, in unix ns. It undoes an earlier Release.
func (h *Head) Retain(until int64) {
	if h.Released() {
		h.Epoch = 0
	}
	h.Expires = until
}

// SkipsBefore reports whether the history has a gap, either between two periods or between the latest period and
// the time next (wall-clock unix ns). A gap means that the key was idle or the clock jumped.
func (l *Ledger) SkipsBefore(next int64) bool {
	if l.Period.End < next {
		return l.Period.End != 0
	}
	next = l.Period.Start
	for _, r := range slices.Backward(l.past.records()) {
		if r.endsAt() < next {
			return true
		}
		next = r.startsAt()
	}
	return false
}

// Misdating describes usage that was recorded in future periods because the clock was ahead. Its times are unix ns
// on the correct clock.
type Misdating struct {
	Since       int64 // time of the first misdated request
	First, Last int64 // starts of the earliest and the latest period with misdated usage
}

// Misdated finds usage that was recorded in a future period because the clock was ahead. It examines only the
// periods whose opening time is still later than now, the correct time. The function correct converts a time from
// the engine's clock to the correct clock. All times are unix ns.
func (l *Ledger) Misdated(now int64, correct func(int64) int64) (m Misdating, found bool) {
	p, opened := l.Period, l.Opened
	for i := l.past.len(); opened > now; p, opened = l.past.periodAt(i), l.past.entryAt(i).opened {
		if at := correct(opened); p.Used > 0 && at < p.Start-Margin {
			m, found = Misdating{Since: at, First: p.Start, Last: max(m.Last, p.Start)}, true
		}
		i--
		if i < 0 {
			break
		}
	}
	return m, found
}

// ResetClock adjusts the history after the clock was set back to the time now. It drops the future periods (see
// Rewind) and converts the timestamps (see Shift). If the last remaining period is the current one, the dropped
// usage is merged into it. The results describe any misdated usage that this did not repair; see Misdated.
func (l *Ledger) ResetClock(now int64, move func(int64) int64) (m Misdating, misdated bool) {
	m, misdated = l.Misdated(now, move)
	all := append(l.AppendPast(nil), l.Period)
	l.Rewind(now + Margin)
	if last := &l.Period; last.Start <= now && now < last.End {
		for _, p := range all[l.past.len()+1:] {
			last.mergeUsage(&p)
		}
		m, misdated = l.Misdated(now, move)
	}
	l.Shift(move)
	return m, misdated
}

// mergeUsage adds the sums of another period to those of p.
func (p *Period) mergeUsage(from *Period) {
	Add(p, from.Used-from.Exempt, false)
	Add(p, from.Exempt, true)
	if !p.Itemized {
		return
	}
	p.Overage += min(from.Overage, p.Used-p.Exempt-p.Overage)
	if !from.Itemized || from.Settled < 0 {
		p.Settled = -1
	}
	if p.Settled >= 0 {
		p.Settled += min(from.Settled, p.Used-p.Settled)
	}
}

// Shift converts the history's engine-clock times (unix ns) using move. Period bounds are wall-clock times and stay
// unchanged.
func (l *Ledger) Shift(move func(int64) int64) {
	l.Expires = move(l.Expires)
	l.Opened = move(l.Opened)
	l.past = newPastPeriods(l.past.len(), func(i int) packedPeriod {
		e := l.past.entryAt(i)
		e.opened = move(e.opened)
		return e
	})
}

// Rewind drops the periods that begin after t (wall-clock unix ns), which were created while the clock was ahead.
// Otherwise all new usage would count in them until they end. The counter's current usage is recorded again
// afterwards.
func (l *Ledger) Rewind(t int64) {
	n := l.past.len()
	for l.Period.Start > t {
		l.Head = Head{Expires: l.Expires, Keep: l.Keep}
		if n > 0 {
			n--
			l.Period = l.past.periodAt(n)
			l.Opened = l.past.entryAt(n).opened
		}
	}
	l.past = newPastPeriods(n, l.past.entryAt)
}
