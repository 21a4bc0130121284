package engine

import (
	"cmp"

	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// applyNewBillingDay moves the count of a key into the month that holds under s, after its billing day has changed. The next
// decision would do the same, but if none comes before the old month ends, the count would expire with that.
// oldDay is the day that the key had, or 0 for the policy's.
func (tx *Tx) applyNewBillingDay(p *Policy, key []byte, oldDay uint8, s *layers.Stack) {
	effective := *p
	applyOverrides(&effective, s)
	by := effective.Policy
	if by.BillingDay() == 0 {
		return
	}
	// Convert sees only the windows, and can take another day in another zone for the next month of the same day.
	newDay := int(cmp.Or(oldDay, p.Day, 1)) != by.BillingDay()
	var k quota
	k.load(tx, p, key)
	if k.hasActiveGrants() && supportsSavedCounts(tx) { // a saved count must meet the grants of its month
		k.moveToCurrentPeriod(p, newDay)
		k.storeGrants(nil)
	}
	tx.b.find(tx, key, true)
	v := &tx.v
	if v.Kind != limit.KindCalendar {
		restoreSavedCount(tx, key)
		// A grant may have opened the period, and would otherwise be in two rows.
		if last, running := tx.lastCheckedLimit(p, key); running && supportsOverage(tx) {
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
	if supportsOverage(tx) { // the grants may have paused
		view.SetUnits(&window, unitsWithGrants(k.inCounter.Allowance(&v.Limit), k.inCounter.In(&window)))
	}
	markerUntil := tx.resetMarkerExpiry(v.Kind, window, 0)
	leaving := beginConversion(tx, v.Kind, &window)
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
	if leaving != nil {
		leaving.saveCount(tx, key, &k)
	}
	if markerUntil > 0 {
		tx.putResetMarker(key, markerUntil)
	}
	moveHistoryPeriod(tx, by, key, view.Units(window))
}

// moveHistoryPeriod gives the running period of a key the month of by. units is its limit, with its tier and its grants.
func moveHistoryPeriod(tx *Tx, by policy.Policy, key []byte, units int64) {
	view.SetUnits(&by.Limit, units)
	moved := policy.Inline(by)
	if tx.recordsHistory(&moved) {
		tx.addUsage(&moved, key, usageDelta{})
	}
}
