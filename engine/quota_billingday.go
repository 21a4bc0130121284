package engine

import (
	"cmp"

	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// applyNewBillingDay moves a key's count into the billing month defined by the overrides s. The next decision would
// do the same, but if none came before the old month ended, the count would expire. oldDay is the key's previous
// billing day, or 0 for the policy's default.
func (tx *Tx) applyNewBillingDay(p *Policy, key []byte, oldDay uint8, s *layers.Stack) {
	effective := *p
	applyOverrides(&effective, s)
	by := effective.Policy
	if by.BillingDay() == 0 {
		return
	}
	// Compare the billing days directly. CalendarLimit.Convert sees only the windows, so if both the day and the
	// time zone change, it can mistake the new window for the next month.
	newDay := int(cmp.Or(oldDay, p.Day, 1)) != by.BillingDay()
	var k quota
	k.load(tx, p, key)
	if k.hasActiveGrants() { // move the grants first, so that a restored count is matched with the same month's grants
		k.moveToCurrentPeriod(p, newDay)
		k.storeGrantsAndLimit(nil)
	}
	tx.b.find(tx, key, true)
	v := &tx.v
	if v.Kind != limit.KindCalendar {
		restoreSavedCount(tx, key)
		// Even without a counter, a grant may have created a history period. Move it, or the grant would appear in
		// two periods.
		if last, running := tx.lastCheckedLimit(p, key); running {
			moveHistoryPeriod(tx, by, key, view.Units(last))
		}
		return
	}
	old, month := limit.CalendarLimitOf(v.Limit), tx.calendarWindowAt(&by, tx.now)
	month.Limit = old.Limit
	if month == old {
		return
	}
	window := month.Params()
	// Grants may have been suspended in the old window: see Supply.PausesIn.
	view.SetUnits(&window, unitsWithGrants(k.inCounter.Allowance(&v.Limit), k.inCounter.In(&window)))
	markerUntil := tx.resetMarkerExpiry(v.Kind, window, 0)
	conversion := beginConversion(tx, v.Kind, &window)
	var carried grants.Usage
	if (newDay && tx.now < old.End) || month.Convert(1, old, tx.now) > 0 {
		carried = k.counterUsage()
	}
	restore := k.beginCountRestore(&window, carried)
	if restore.isNeeded() {
		carried = k.reconcileUsage(carried, carried.Covered(), &window)
	}
	v.Limit = window
	_ = k.storeCounter(carried, true)
	if restore.isNeeded() {
		k.finishCountRestore(restore)
	}
	if conversion != nil {
		conversion.saveCount(tx, key, &k)
	}
	if markerUntil > 0 {
		tx.putResetMarker(key, markerUntil)
	}
	moveHistoryPeriod(tx, by, key, view.Units(window))
}

// moveHistoryPeriod aligns the current period of a key's history with the billing month of the given policy. units
// is the key's limit, including its tier and grants.
func moveHistoryPeriod(tx *Tx, by policy.Policy, key []byte, units int64) {
	view.SetUnits(&by.Limit, units)
	moved := policy.Inline(by)
	if tx.recordsHistory(&moved) {
		tx.addUsage(&moved, key, usageDelta{})
	}
}
