package grants

import "github.com/stint-dev/stint/engine/limit"

// Grants follow an edit into a shorter period, and end with that. Until the period that they have left is over, the account
// remembers what such early ends have taken from it, and undoes them if the key returns.

// Saved is the part of a Head that needs format level 14, unless it is zero.
type Saved struct {
	// Until is the latest end of a period that the key has left early, unix ns. While it is set, the account has the overage
	// even without kept units.
	Until int64

	Ended Ended

	// Restored is the part of the running overage that Restore has brought back. The history has it in earlier periods.
	Restored int64
}

// Ended sums up the periods that have ended before Saved.Until.
type Ended struct {
	At           int64 // when the last of them did, unix ns
	Units, Count int64 // their grants, spent or not
	KeptSpent    int64
	Overage      int64 // that either has paid for
}

// HasEnded reports whether there are grants that Restore may still bring back.
func (s *Saved) HasEnded(now int64) bool { return now < s.Until && s.Ended.Units+s.Ended.KeptSpent > 0 }

// EndsWith reports whether w ends with the latest period that the key has left.
func (s *Saved) EndsWith(w Window) bool { return w.Matches(Window{Start: w.Start, End: s.Until}) }

// OutlastsAnyMonth reports whether that period went on for a whole month after the grants had ended.
func (s *Saved) OutlastsAnyMonth() bool { return s.Until-s.Ended.At >= longestMonth }

// Save says that the key leaves a period with that end. From now on the account has the overage, which is r so far.
func (h *Head) Save(end int64, r Running, now int64) {
	if now >= h.Saved.Until {
		h.Saved.Ended = Ended{}
	}
	h.Saved.Until = max(h.Saved.Until, end)
	h.setRunningAndNormalize(r)
}

// savedForNextPeriod returns the Saved of the next period, if the running one ends at that time.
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

// IsDuring reports whether a window had begun when the grants ended, so that they would still count in it.
func (e *Ended) IsDuring(w Window) bool { return w.Start+clockSlack < e.At }

// Restore brings the ended grants back together with the overage that they have paid for, so that it is paid once.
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

// SpentEarlier returns the grants of Total that earlier periods of the history have spent.
func (h *Head) SpentEarlier() int64 { return min(h.Saved.Restored, h.Overage, h.Total()) }

// dropSpentGrants leaves only the grants that were not spent, for a reset.
func (s *Saved) dropSpentGrants() {
	e := s.Ended
	unspent := max(e.Units+e.KeptSpent-e.Overage, 0)
	*s = Saved{Until: s.Until, Ended: Ended{At: e.At, Units: min(unspent, e.Units), Count: e.Count}}
}

func addUnitsSaturating(a, b int64) int64 { return min(a+b, limit.MaxUnits) }
