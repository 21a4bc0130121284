package engine

import (
	"cmp"

	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// moveMonth moves the count of a key into the month that holds under s, after its billing day has changed. The next
// decision would do the same, but if none comes before the old month ends, the count would expire with that.
// oldDay is the day that the key had, or 0 for the policy's.
func (tx *Tx) moveMonth(p *Policy, key []byte, oldDay uint8, s *layers.Stack) {
	held := *p
	applyStack(&held, s)
	by := held.Policy
	if by.BillingDay() == 0 {
		return
	}
	// Convert sees only the windows, and can take another day in another zone for the next month of the same day.
	newDay := int(cmp.Or(oldDay, p.Day, 1)) != by.BillingDay()
	var k quota
	k.open(tx, p, key)
	if k.isInUse() && savesCounts(tx) { // a saved count must meet the grants of its month
		k.enterPeriod(p, newDay)
		k.storeGrants(nil)
	}
	tx.b.find(tx, key, true)
	v := &tx.v
	if v.Kind != limit.KindCalendar {
		storeReturned(tx, key)
		// A grant may have opened the period, and would otherwise be in two rows.
		if last, running := tx.lastLimit(p, key); running && hasOverage(tx) {
			moveHistory(tx, by, key, view.Units(last))
		}
		return
	}
	old, month := limit.CalendarLimitOf(v.Limit), tx.calendarAt(&by, tx.now)
	month.Limit = old.Limit
	if month == old {
		return
	}
	window := month.Params()
	if hasOverage(tx) { // the grants may have paused
		view.SetUnits(&window, withGrants(k.inCounter.Allowance(&v.Limit), k.inCounter.In(&window)))
	}
	mark := tx.markForConversion(v.Kind, window, 0)
	leaving := beginConversion(tx, v.Kind, &window)
	var carried grants.Usage
	if (newDay && tx.now < old.End) || month.Convert(1, old, tx.now) > 0 {
		carried = k.counterUsage()
	}
	back := k.beginReturn(&window, carried)
	if back.happens() {
		carried = k.completeUsage(carried, carried.Covered(), &window)
	}
	v.Limit = window
	_ = k.storeCounter(carried, true)
	if back.happens() {
		k.finishReturn(back)
	}
	if leaving != nil {
		leaving.saveCount(tx, key, &k)
	}
	if mark > 0 {
		tx.putMark(key, mark)
	}
	moveHistory(tx, by, key, view.Units(window))
}

// moveHistory gives the running period of a key the month of by. units is its limit, with its tier and its grants.
func moveHistory(tx *Tx, by policy.Policy, key []byte, units int64) {
	view.SetUnits(&by.Limit, units)
	moved := policy.Inline(by)
	if tx.records(&moved) {
		tx.addUsage(&moved, key, charge{})
	}
}
