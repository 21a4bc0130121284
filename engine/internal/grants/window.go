package grants

import (
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// clockSlack is how far a window may move and still be the same one, ns. Windows follow the offset of the leader's clock,
// and time zones differ by at least 15 minutes.
const clockSlack = 10 * 60 * 1_000_000_000

// Window is a calendar window without its limit, unix ns. The zero value stands for another algorithm.
type Window struct{ Start, End int64 }

// WindowOf returns that of a limit.
func WindowOf(k limit.Kind, l *limit.Params) Window {
	if k != limit.KindCalendar {
		return Window{}
	}
	return Window{Start: view.Start(*l), End: view.End(*l)}
}

// IsShorter reports whether w is of a shorter period. Any period has more than twice the length of a shorter one.
func (w Window) IsShorter(other Window) bool { return w.End-w.Start < (other.End-other.Start)/2 }

// HasPeriodOf reports whether both are days, weeks, months or years.
func (w Window) HasPeriodOf(other Window) bool { return !w.IsShorter(other) && !other.IsShorter(w) }

// longestMonth is the length of a month of 31 days without a change of daylight saving time, ns.
const longestMonth = 31 * 24 * 3600 * 1_000_000_000

// IsMonth reports whether w is a month, from any billing day.
func (w Window) IsMonth() bool { return w.HasPeriodOf(Window{End: longestMonth}) }

// Outlasts reports whether w is another window, and ends no sooner.
func (w Window) Outlasts(other Window) bool { return w != other && w.End >= other.End }

// Matches reports whether both are the same window, apart from the offset of the clock.
func (w Window) Matches(other Window) bool {
	return max(w.Start-other.Start, other.Start-w.Start, w.End-other.End, other.End-w.End) <= clockSlack
}

// CarriesInto reports whether next is of the same period, and a conversion at now gives it the count of w.
func (w Window) CarriesInto(next Window, now int64) bool {
	from := limit.CalendarLimit{Start: w.Start, End: w.End}
	to := limit.CalendarLimit{Start: next.Start, End: next.End}
	return w.HasPeriodOf(next) && to.Convert(1, from, now) > 0
}

// IsLeftFor reports whether a conversion to next at now leaves w before its end. A window that ends later counts too,
// because a second conversion would not know of w.
func (w Window) IsLeftFor(next Window, now int64) bool {
	return now < w.End && w.End != limit.LifetimeEnd && !w.Matches(next)
}

// Shift moves the window to another clock.
func (w *Window) Shift(move func(*limit.Params)) {
	if w.End == 0 {
		return
	}
	moved := limit.CalendarLimit{Start: w.Start, End: w.End}.Params()
	move(&moved)
	*w = WindowOf(limit.KindCalendar, &moved)
}
