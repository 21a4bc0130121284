package engine

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
)

// A wall clock that is ahead records usage in periods that have not begun. After its correction the ledgers show that,
// but only until the clock reaches the time to which it had stepped. So it is stored as a gap.

// Misdated returns the gap of a key that has usage in later periods, because the wall clock was ahead and has been
// corrected. It covers the periods that lack the usage and those that have too much. ShiftChunk moves the usage back.
func (h Histories) Misdated(key []byte) (g gap.Gap, found bool) {
	if h.tx.calendarShift() == 0 {
		return g, false
	}
	l := h.tx.readHistory(key)
	return h.misdatedUsageGap(h.tx.db, key, &l)
}

// misdatedUsageGap is Misdated for a ledger at hand.
func (h Histories) misdatedUsageGap(db uint8, key []byte, l *usagehistory.Ledger) (g gap.Gap, found bool) {
	shift := h.tx.calendarShift()
	m, found := l.Misdated(h.tx.CalendarNow(), func(t int64) int64 { return max(t-shift, 0) })
	if !found {
		return g, false
	}
	name, _, _ := bytes.Cut(key, []byte(":"))
	return gap.Gap{Cause: gap.Clock, From: m.Since, To: m.Last, Curable: m.First, DB: int(db), Policy: string(name)}, true
}

// gapsIfClockShifted returns the stored gaps, unless no usage can be found misdated.
func (h Histories) gapsIfClockShifted() []gap.Gap {
	if h.tx.calendarShift() == 0 {
		return nil
	}
	return GapsOf(h.tx).All()
}

// StoreMisdated stores the gaps that Misdated finds for some keys, as one for each policy. It takes the keys together
// because a transaction may not see the gaps that it has added itself.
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
		_ = GapsOf(h.tx).Add(g) // with an older node in the cluster, a later review stores it
	}
}
