package engine

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
)

// If the wall clock jumps forward, usage is recorded in future periods. After the clock is corrected, the histories
// reveal the error only until real time catches up with the jump. The error is therefore stored as a gap.

// Misdated returns a gap if the key has usage in future periods, because the wall clock was ahead and has since
// been corrected. The gap covers both the periods that lack the usage and the periods that wrongly received it.
// ShiftChunk moves the usage back.
func (h Histories) Misdated(key []byte) (g gap.Gap, found bool) {
	if h.tx.calendarShift() == 0 {
		return g, false
	}
	l := h.tx.readHistory(key)
	return h.misdatedUsageGap(h.tx.db, key, &l)
}

// misdatedUsageGap implements Misdated for a history that is already loaded.
func (h Histories) misdatedUsageGap(db uint8, key []byte, l *usagehistory.Ledger) (g gap.Gap, found bool) {
	shift := h.tx.calendarShift()
	m, found := l.Misdated(h.tx.CalendarNow(), func(t int64) int64 { return max(t-shift, 0) })
	if !found {
		return g, false
	}
	name, _, _ := bytes.Cut(key, []byte(":"))
	return gap.Gap{Cause: gap.Clock, From: m.Since, To: m.Last, Curable: m.First, DB: int(db), Policy: string(name)}, true
}

// gapsIfClockShifted returns all stored gaps. It returns nil if tx.calendarShift is 0, because Misdated then finds
// no gaps to compare them with.
func (h Histories) gapsIfClockShifted() []gap.Gap {
	if h.tx.calendarShift() == 0 {
		return nil
	}
	return GapsOf(h.tx).All()
}

// StoreMisdated stores the gaps that Misdated finds for keys, merged into one gap per policy.
func (h Histories) StoreMisdated(keys [][]byte) {
	stored := h.gapsIfClockShifted()
	var found []gap.Gap
	for _, key := range keys {
		if !h.tx.ownsKey(key) {
			continue
		}
		g, misdated := h.Misdated(key)
		if !misdated || g.IsAmong(stored) {
			continue
		}
		if i := slices.IndexFunc(found, func(other gap.Gap) bool { return other.Policy == g.Policy }); i >= 0 {
			found[i] = found[i].Widen(g)
		} else {
			found = append(found, g)
		}
	}
	for _, g := range found {
		for _, old := range stored {
			sameKind := old.Cause == gap.Clock && old.DB == g.DB && old.Policy == g.Policy
			if sameKind && old.Accepted == 0 && old.Overlaps(g.From, g.To) {
				g = g.Widen(old)
			}
		}
		GapsOf(h.tx).Add(g)
	}
}
