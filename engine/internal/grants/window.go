package grants

import (
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// clockSlack is the tolerance for comparing the bounds of two windows, in ns. It is needed because bounds shift
// with the leader's clock offset. It is below 15 minutes, the smallest difference between time zones.
const clockSlack = 10 * 60 * 1_000_000_000

// Window holds the bounds of a calendar window in unix ns. The zero value means no window.
type Window struct{ Start, End int64 }

// WindowOf returns the window of a calendar limit, or the zero Window for other kinds.
func WindowOf(k limit.Kind, l *limit.Params) Window {
	if k != limit.KindCalendar {
		return Window{}
	}
	return Window{Start: view.Start(*l), End: view.End(*l)}
}

// IsShorter reports whether w has a shorter period than other. Each of day, week, month and year is more than twice
// as long as the one before.
func (w Window) IsShorter(other Window) bool { return w.End-w.Start < (other.End-other.Start)/2 }

// HasPeriodOf reports whether w and other have the same period: day, week, month or year.
func (w Window) HasPeriodOf(other Window) bool { return !w.IsShorter(other) && !other.IsShorter(w) }

// longestMonth is the length of a month of 31 days without a change of daylight saving time, ns.
const longestMonth = 31 * 24 * 3600 * 1_000_000_000

// IsMonth reports whether w is a month, from any billing day.
func (w Window) IsMonth() bool { return w.HasPeriodOf(Window{End: longestMonth}) }

// Outlasts reports whether w differs from other and ends no earlier.
func (w Window) Outlasts(other Window) bool { return w != other && w.End >= other.End }

// Matches reports whether w and other have the same bounds, within clockSlack.
func (w Window) Matches(other Window) bool {
	return max(w.Start-other.Start, other.Start-w.Start, w.End-other.End, other.End-w.End) <= clockSlack
}

// CarriesInto reports whether a counter keeps its count when it is converted from w to the window next at time now.
// It is false if the two windows have different periods.
func (w Window) CarriesInto(next Window, now int64) bool {
	from := limit.CalendarLimit{Start: w.Start, End: w.End}
	to := limit.CalendarLimit{Start: next.Start, End: next.End}
	return w.HasPeriodOf(next) && to.Convert(1, from, now) > 0
}

// IsLeftFor reports whether converting a counter from w to the window next interrupts w before its end. It is false
// for a lifetime quota. A conversion to a window that ends later counts too, because a second conversion would have
// no record of w.
func (w Window) IsLeftFor(next Window, now int64) bool {
	return now < w.End && w.End != limit.LifetimeEnd && !w.Matches(next)
}

// Shift converts the window's bounds to another clock, using move.
func (w *Window) Shift(move func(*limit.Params)) {
	if w.End == 0 {
		return
	}
	moved := limit.CalendarLimit{Start: w.Start, End: w.End}.Params()
	move(&moved)
	*w = WindowOf(limit.KindCalendar, &moved)
}
