package usagehistory

import (
	"slices"

	"github.com/stint-dev/stint/engine/limit"
)

// A ledger does not expire by itself, or one forward step of the clock would delete them all. It is released first, by
// a write, and expires some time after that. Releases that know nothing of this free it at Expires in either case.

// releasedEpoch is the Epoch of a released ledger. No policy has it, so the next request takes the release back.
const releasedEpoch = limit.MaxBan

// Margin is by how much a period may begin after its first request without being misdated, ns. It covers clocks that
// differ by the 5 s that a cluster tolerates, in either direction.
const Margin = 10 * second

// Released reports whether the ledger expires at Expires.
func (h *Head) Released() bool { return h.Epoch == releasedEpoch }

// Release lets the ledger expire at a time, unix ns.
func (h *Head) Release(at int64) { h.Epoch, h.Expires = releasedEpoch, at }

// Retain takes back a release, and keeps the ledger from another until a time, unix ns.
func (h *Head) Retain(until int64) {
	if h.Released() {
		h.Epoch = 0
	}
	h.Expires = until
}

// SkipsBefore reports whether any time from the first period up to next, unix ns of the wall clock, is in none. Either
// the key was idle, or the clock has stepped.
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

// Misdating is usage that was recorded in periods that had not begun, under a clock that was ahead. Its times are unix ns
// of the right clock.
type Misdating struct {
	Since       int64 // of the first such request
	First, Last int64 // the starts of the earliest and the latest such period
}

// Misdated finds usage in the wrong period, until the right clock has reached the time at which it was recorded. now is
// the right time, and correct converts a time of decisions to that clock; all are unix ns.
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

// ResetClock is Shift and Rewind for a clock that shows now. The usage of the periods that Rewind forgets goes to the last
// one that stays, if that is still running: then it is where it belongs. The results are those of Misdated for the rest.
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

// Shift moves the times of decisions, unix ns. The periods are those of the wall clock, and stay.
func (l *Ledger) Shift(move func(int64) int64) {
	l.Expires = move(l.Expires)
	l.Opened = move(l.Opened)
	l.past = newPastPeriods(l.past.len(), func(i int) packedPeriod {
		e := l.past.entryAt(i)
		e.opened = move(e.opened)
		return e
	})
}

// Rewind forgets the periods that begin after t, unix ns of the wall clock, which a clock that was ahead has made.
// Otherwise all usage would count in them until they end. What the counter holds is recorded again.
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
