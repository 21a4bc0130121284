package grants

import (
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// lateSettlementWindow is for how long after its end the requests of a period can be settled, ns: the longest TTL of a receipt.
const lateSettlementWindow = 24 * 3600 * 1_000_000_000

// Head is an account without its IDs.
type Head struct {
	Mark   int64 // the Overrides of the policy that it is for
	Window       // the running period; zero from the end of one until the next is known
	Units  int64 // the grants that end with that period: 0 … limit.MaxUnits
	Count  int64 // of the grants that have added to Units; 0 if that is

	Spending
	Saved Saved
}

// Spending is the part of a Head that needs format level 13, unless it is zero.
type Spending struct {
	Kept      int64 // units that outlast the period, before its overage is taken off; below 0 after a refund
	KeptCount int64 // of the grants that have added to Kept since it was last used up

	// Running is zero unless the head TracksOverage. The counter has the overage too, but may have expired or been converted by
	// the time that it is taken off.
	Running

	Last EndedPeriod // zero unless it has spent kept units
}

// EndedPeriod is what a late settlement needs to know of a period.
type EndedPeriod struct {
	Since, End int64 // unix ns
	Spent      int64 // kept units
	Debt       int64 // overage that no grant has paid
}

// Running is the overage of the running period, and the stamp of a receipt from which on its request counts in that.
type Running struct{ Overage, Since int64 }

// Total is what the grants add to the limit.
func (h *Head) Total() int64 { return h.Units + max(h.Kept, 0) }

// TracksOverage reports whether the grants may outlive the counter, so that Running has their overage.
func (h *Head) TracksOverage() bool { return h.Kept > 0 || (h.Saved.Until != 0 && h.Units > 0) }

// KeptLeft is what Kept would be if the period ended now.
func (h *Head) KeptLeft() int64 { return h.Kept - h.keptUnitsSpentOn(h.Overage) }

// keptUnitsSpentOn returns how much of an overage kept units pay.
func (h *Head) keptUnitsSpentOn(overage int64) int64 { return max(min(overage-h.Units, h.Kept), 0) }

// Add adds a grant.
func (h *Head) Add(e *Entry, r Running) {
	counts := min(max(e.Units, 0), 1)
	if e.Keep {
		h.Kept += e.Units
		h.KeptCount += counts
	} else {
		missing := max(-e.Units-h.Units, 0) // a refund of a grant that has ended early
		h.Saved.Ended.Units = max(h.Saved.Ended.Units-missing, 0)
		h.Units = max(h.Units+e.Units, 0)
		h.Count += counts
	}
	h.setRunningAndNormalize(r)
}

// Reset takes an overage off the period's grants and then off the kept units, because its counter is deleted. since
// is above the stamps of all earlier receipts.
func (h *Head) Reset(overage, since int64) {
	h.Kept -= h.keptUnitsSpentOn(overage)
	h.Units = max(h.Units-overage, 0)
	h.Saved.dropSpentGrants()
	h.setRunningAndNormalize(Running{Since: since})
}

// EndPeriod drops the period's grants, and takes the overage that they have not paid off the kept units. at is
// when the period has ended, unix ns.
func (h *Head) EndPeriod(at int64) {
	next := Spending{Kept: h.KeptLeft(), KeptCount: h.KeptCount}
	if next.Kept < h.Kept {
		next.Last = EndedPeriod{Since: h.Since, End: at, Spent: h.Kept - next.Kept, Debt: max(h.Overage-h.Total(), 0)}
	}
	*h = Head{Mark: h.Mark, Spending: next, Saved: h.savedForNextPeriod(at)}
	h.setRunningAndNormalize(Running{Since: at})
}

// RefundLast takes units off the overage of the last ended period, and returns the kept units that have paid for them.
func (h *Head) RefundLast(units int64, r Running) {
	forgiven := min(units, h.Last.Debt)
	returned := min(units-forgiven, h.Last.Spent)
	h.Last.Debt -= forgiven
	h.Last.Spent -= returned
	h.Kept = min(h.Kept+returned, limit.MaxUnits)
	h.KeptCount = max(h.KeptCount, 1)
	h.setRunningAndNormalize(r)
}

// setRunningAndNormalize ends each change. It zeroes the fields that mean nothing any more, so that the account has the lowest format level.
func (h *Head) setRunningAndNormalize(r Running) {
	if h.Units == 0 {
		h.Count = 0
	}
	if h.Kept <= 0 {
		h.KeptCount = 0
	}
	if !h.TracksOverage() {
		r = Running{}
	}
	h.Running = r
	if h.Last.Spent == 0 {
		h.Last = EndedPeriod{}
	}
}

// expiry returns from when on the head has no effect, unix ns.
func (h *Head) expiry() (until int64) {
	switch {
	case h.KeptLeft() != 0:
		return limit.MaxBan
	case h.Kept > 0:
		until = h.End + lateSettlementWindow
	case h.Units > 0:
		until = h.End
	}
	if h.Last.Spent > 0 {
		until = max(until, h.Last.End+lateSettlementWindow)
	}
	return min(max(until, h.Saved.Until), limit.MaxBan)
}

// Supply is the Total of a head, with the length of its period in ns.
type Supply struct{ Units, Length int64 }

// Supply returns that of h.
func (h *Head) Supply() Supply { return Supply{Units: h.Total(), Length: h.End - h.Start} }

// PausesIn reports whether a calendar window is of a shorter period, as under a temporary override. It gets no grants,
// because each such window would give them again. Any period has more than twice the length of a shorter one.
func (s Supply) PausesIn(window *limit.Params) bool { return view.Length(*window) < s.Length/2 }

// In returns the units that the limit of a calendar window includes.
func (s Supply) In(window *limit.Params) int64 {
	if s.PausesIn(window) {
		return 0
	}
	return s.Units
}

// Allowance returns the rest of that limit. One below the grants cannot include them: version 0.5 has left it so.
func (s Supply) Allowance(window *limit.Params) int64 {
	granted := s.In(window)
	units := view.Units(*window)
	if units < granted {
		return units
	}
	return units - granted
}
