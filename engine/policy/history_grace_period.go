package policy

import (
	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/limit"
)

// An edit that drops or shortens a History is often a mistake, and counters cannot repair it: they lack exempt and
// shadowed requests and what was used before a reset, and no shard knows whether another has had any. So such an edit
// has a grace period, in which usage is recorded and kept as before. An edit that undoes it in time has lost nothing,
// and a later one reports a gap.

// formerHistory is what a policy remembers of a longer History that it has had. The zero value is none.
type formerHistory struct {
	graceEnd  int64 // the end of the grace period, unix ns of the wall clock
	retention int64 // of that History, ns
}

const dayNs = 24 * 3600e9

// Bounds of a grace period, ns. Within them, it ends with the running period.
const (
	minGrace = dayNs
	maxGrace = 31 * dayNs
)

func (p *Policy) gracePeriodEnd(now int64) int64 {
	return min(max(limit.CalendarLimitOf(p.At(now)).End, now+minGrace), now+maxGrace)
}

// isObsolete reports whether the former History would have dropped all that it has recorded by now, and no running period
// of any calendar reaches back to it.
func (l formerHistory) isObsolete(now int64) bool {
	const longestPeriod = 367 * dayNs
	return l.retention == 0 || now-max(l.retention, longestPeriod) > l.graceEnd
}

// expiredGap returns the gap of the periods that the former History has dropped by now. The day covers all time zones.
func (l formerHistory) expiredGap(now int64) historyGap {
	if now <= l.retention {
		return historyGap{}
	}
	var utc *calendar.Zone
	date := utc.Date(now - l.retention + dayNs)
	return historyGap{date, date}
}

func (p *Policy) hasCalendarPeriods() bool { return p.Kind == limit.KindCalendar && !p.IsLifetime() }

// HasLapsed reports whether an edit has dropped or shortened the policy's History, and none has restored it.
func (p *Policy) HasLapsed() bool { return p.coverage.former.retention > 0 }

// Records reports whether usage is recorded at now, unix ns of the wall clock. That goes on for a grace period after
// History was dropped.
func (p *Policy) Records(now int64) bool {
	return p.History > 0 || (now < p.coverage.former.graceEnd && p.hasCalendarPeriods())
}

// RetentionAt is Retention, or in a grace period that of the former History. now is unix ns of the wall clock.
func (p *Policy) RetentionAt(now int64) int64 {
	if l := p.coverage.former; now < l.graceEnd {
		return l.retention
	}
	return p.Retention()
}

// SetLevel gives the format level that the edits that follow may write. Below InvoiceLevel they have no grace period,
// and a History that comes back begins anew.
func (s *Set) SetLevel(level int) { s.writeLevel = level }

// continueHistoryCoverage is nextHistoryCoverage for an old policy that has a History or a lapse.
func (s *Set) continueHistoryCoverage(p, old *Policy) historyCoverage {
	r, had, has := old.coverageAfterCalendarEdit(p, s.now), old.Retention(), p.Retention()
	switch inGrace := s.now+backfillTime <= r.former.graceEnd; { // the margin is for shards that get the edit late
	case inGrace && has != had:
		r.gap = r.gap.union(r.former.expiredGap(s.now))
		if has < had {
			r.former.graceEnd = max(r.former.graceEnd, old.gracePeriodEnd(s.now))
		}
	case has == had:
	case has < had || r.former.isObsolete(s.now): // a longer history brings nothing back
		r.gap = r.gap.union(old.historyGapUntil(old.HistoryStart(s.now)))
		r.former = formerHistory{old.gracePeriodEnd(s.now), had}
	default:
		lost := lostInterval{p.Name, max(s.now-r.former.retention, 0), s.now - had}
		if had == 0 {
			lost.from, lost.to = min(r.former.graceEnd, s.now), s.now+backfillTime
			r.epoch = max(s.now, s.maxGeneration+1, r.epoch+1)
		}
		if lost.from <= lost.to {
			s.lost = append(s.lost, lost)
		}
		r.gap = r.gap.union(r.former.expiredGap(s.now))
		r.former.graceEnd = p.gracePeriodEnd(s.now)
	}
	if !p.hasCalendarPeriods() {
		r.former.graceEnd = min(r.former.graceEnd, s.now)
	}
	if has >= r.former.retention || r.former.isObsolete(s.now) {
		r.former = formerHistory{}
	}
	return r
}

// lostInterval is a time of which a policy's usage may be missing, unix ns of the wall clock.
type lostInterval struct {
	policy   string
	from, to int64
}

// TakeGaps calls f for each History that was restored after its grace period, since it was asked for last. Usage may be
// missing between the two times, unix ns of the wall clock.
func (s *Set) TakeGaps(f func(policy string, from, to int64)) {
	for _, lost := range s.lost {
		f(lost.policy, lost.from, lost.to)
	}
	s.lost = nil
}
