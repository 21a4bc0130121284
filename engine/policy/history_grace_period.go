package policy

import (
	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/limit"
)

// An edit that drops or shortens a History is often a mistake, and counters cannot repair it: they lack exempt and
// shadowed requests and what was used before a reset, and no shard knows whether another has had any. So such an edit
// has a grace period, in which usage is recorded and kept as before. An edit that undoes it in time has lost nothing,
// and a later one reports a gap.

// lapse is what a policy remembers of a longer History that it has had. The zero value is none.
type lapse struct {
	until     int64 // the end of the grace period, unix ns of the wall clock
	retention int64 // of that History, ns
}

const dayNs = 24 * 3600e9

// Bounds of a grace period, ns. Within them, it ends with the running period.
const (
	minGrace = dayNs
	maxGrace = 31 * dayNs
)

func (p *Policy) graceEnd(now int64) int64 {
	return min(max(limit.CalendarLimitOf(p.At(now)).End, now+minGrace), now+maxGrace)
}

// isObsolete reports whether the former History would have dropped all that it has recorded by now, and no running period
// of any calendar reaches back to it.
func (l lapse) isObsolete(now int64) bool {
	const longestPeriod = 367 * dayNs
	return l.retention == 0 || now-max(l.retention, longestPeriod) > l.until
}

// aged returns the gap of the periods that the former History has dropped by now. The day covers all time zones.
func (l lapse) aged(now int64) gap {
	if now <= l.retention {
		return gap{}
	}
	var utc *calendar.Zone
	date := utc.Date(now - l.retention + dayNs)
	return gap{date, date}
}

func (p *Policy) hasPeriods() bool { return p.Kind == limit.KindCalendar && !p.IsLifetime() }

// HasLapsed reports whether an edit has dropped or shortened the policy's History, and none has restored it.
func (p *Policy) HasLapsed() bool { return p.recording.lapse.retention > 0 }

// Records reports whether usage is recorded at now, unix ns of the wall clock. That goes on for a grace period after
// History was dropped.
func (p *Policy) Records(now int64) bool {
	return p.History > 0 || (now < p.recording.lapse.until && p.hasPeriods())
}

// RetentionAt is Retention, or in a grace period that of the former History. now is unix ns of the wall clock.
func (p *Policy) RetentionAt(now int64) int64 {
	if l := p.recording.lapse; now < l.until {
		return l.retention
	}
	return p.Retention()
}

// SetLevel gives the format level that the edits that follow may write. Below InvoiceLevel they have no grace period,
// and a History that comes back begins anew.
func (s *Set) SetLevel(level int) { s.writeLevel = level }

// continueRecording is recordingOf for an old policy that has a History or a lapse.
func (s *Set) continueRecording(p, old *Policy) recording {
	r, had, has := old.recordingAfterEdit(p, s.now), old.Retention(), p.Retention()
	switch inGrace := s.now+backfillTime <= r.lapse.until; { // the margin is for shards that get the edit late
	case inGrace && has != had:
		r.gap = r.gap.and(r.lapse.aged(s.now))
		if has < had {
			r.lapse.until = max(r.lapse.until, old.graceEnd(s.now))
		}
	case has == had:
	case has < had || r.lapse.isObsolete(s.now): // a longer history brings nothing back
		r.gap = r.gap.and(old.gapUntil(old.HistoryStart(s.now)))
		r.lapse = lapse{old.graceEnd(s.now), had}
	default:
		lost := lostTime{p.Name, max(s.now-r.lapse.retention, 0), s.now - had}
		if had == 0 {
			lost.from, lost.to = min(r.lapse.until, s.now), s.now+backfillTime
			r.epoch = max(s.now, s.mark+1, r.epoch+1)
		}
		if lost.from <= lost.to {
			s.lost = append(s.lost, lost)
		}
		r.gap = r.gap.and(r.lapse.aged(s.now))
		r.lapse.until = p.graceEnd(s.now)
	}
	if !p.hasPeriods() {
		r.lapse.until = min(r.lapse.until, s.now)
	}
	if has >= r.lapse.retention || r.lapse.isObsolete(s.now) {
		r.lapse = lapse{}
	}
	return r
}

// lostTime is a time of which a policy's usage may be missing, unix ns of the wall clock.
type lostTime struct {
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
