package grants

import "github.com/stint-dev/stint/engine/limit"

// When an edit shortens a quota's period, for example from a month to a day, the key's grants end early, with the
// shorter period. The account remembers these grants until the original period is over, and restores them if the
// key returns to that period.

// Saved holds the data needed to restore grants after a period edit is undone. A nonzero Saved needs format level
// 14.
type Saved struct {
	// Until is when the period that an edit interrupted would have ended, in unix ns. After several edits it is the
	// latest such time. While Until is set, an account with granted units tracks the overage even if none of them
	// roll over.
	Until int64

	Ended Ended

	// Restored is the part of the current overage that Restore added back. The usage history records these units in
	// earlier periods.
	Restored int64
}

// Ended holds the grant totals of the key's periods that ended before Saved.Until.
type Ended struct {
	At           int64 // when the latest period ended, unix ns
	Units, Count int64 // total units granted in those periods, spent or not, and the number of grants
	KeptSpent    int64
	Overage      int64 // overage that was covered by Units or by kept units
}

// HasEnded reports whether there are grants that Restore may still bring back.
func (s *Saved) HasEnded(now int64) bool { return now < s.Until && s.Ended.Units+s.Ended.KeptSpent > 0 }

// EndsWith reports whether w ends at s.Until, within clockSlack.
func (s *Saved) EndsWith(w Window) bool { return w.Matches(Window{Start: w.Start, End: s.Until}) }

// OutlastsAnyMonth reports whether the saved period ends at least 31 days after the grants ended.
func (s *Saved) OutlastsAnyMonth() bool { return s.Until-s.Ended.At >= longestMonth }

// Save records that an edit interrupts the key's period. end is when that period would have ended. If the account
// has grants, it tracks the overage from now on, starting from r.
func (h *Head) Save(end int64, r Running, now int64) {
	if now >= h.Saved.Until {
		h.Saved.Ended = Ended{}
	}
	h.Saved.Until = max(h.Saved.Until, end)
	h.setRunningAndNormalize(r)
}

// savedForNextPeriod returns the value that h.Saved takes when the current period ends at the given time.
func (h *Head) savedForNextPeriod(at int64) Saved {
	if at+clockSlack >= h.Saved.Until {
		return Saved{}
	}
	e := &h.Saved.Ended
	if h.Units == 0 && h.Overage == 0 {
		return Saved{Until: h.Saved.Until, Ended: *e}
	}
	return Saved{Until: h.Saved.Until, Ended: Ended{
		At:        at,
		Units:     addUnitsSaturating(e.Units, h.Units),
		Count:     addUnitsSaturating(e.Count, h.Count),
		KeptSpent: addUnitsSaturating(e.KeptSpent, h.keptUnitsSpentOn(h.Overage)),
		Overage:   addUnitsSaturating(e.Overage, min(h.Overage, h.Total())),
	}}
}

// IsDuring reports whether the grants ended after w began, in which case they would still count in w.
func (e *Ended) IsDuring(w Window) bool { return w.Start+clockSlack < e.At }

// Restore reinstates the grants that ended early. It also adds back the overage that they covered, so that the
// overage is deducted exactly once.
func (h *Head) Restore(r Running) {
	e := h.Saved.Ended
	h.Saved.Ended = Ended{At: e.At}
	h.Saved.Restored = addUnitsSaturating(h.Saved.Restored, e.Overage)
	h.Units = addUnitsSaturating(h.Units, e.Units)
	h.Count = addUnitsSaturating(h.Count, e.Count)
	h.Kept = addUnitsSaturating(h.Kept, e.KeptSpent)
	h.KeptCount = max(h.KeptCount, 1)
	r.Overage = min(r.Overage+e.Overage, maxUsed)
	h.setRunningAndNormalize(r)
}

// SpentEarlier returns how many of the granted units were already spent when Restore reinstated them. The usage
// history records these units in earlier periods.
func (h *Head) SpentEarlier() int64 { return min(h.Saved.Restored, h.Overage, h.Total()) }

// dropSpentGrants keeps only the unspent part of the ended grants. It is called when the counter is reset.
func (s *Saved) dropSpentGrants() {
	e := s.Ended
	unspent := max(e.Units+e.KeptSpent-e.Overage, 0)
	*s = Saved{Until: s.Until, Ended: Ended{At: e.At, Units: min(unspent, e.Units), Count: e.Count}}
}

func addUnitsSaturating(a, b int64) int64 { return min(a+b, limit.MaxUnits) }
