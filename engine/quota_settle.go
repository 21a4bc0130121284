package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// settlement corrects a request under a calendar quota. Its kept units go by the account, so they are right even if a
// throttle, an edit or a new billing day has converted the counter meanwhile.
type settlement struct {
	*quota
	request *Request
	was     receipt.Receipt
}

func newSettlement(tx *Tx, r *Request, was *receipt.Receipt) settlement {
	k := &tx.scratch().quota
	k.loadByKey(tx, r.Key)
	return settlement{quota: k, request: r, was: *was}
}

// isTrackedByAccount reports whether the request counts in the overage that the account has for its running period.
func (s settlement) isTrackedByAccount() bool {
	return s.tracksOverageIn(&s.was.Limit) && s.was.Stamp() >= s.head.Since
}

// findCounterUsingGrants is findCounter for one whose overage is that of the account.
func (s settlement) findCounterUsingGrants() bool {
	return s.findCounter(true) && s.tracksOverageIn(&s.tx.v.Limit)
}

// refundUnits lowers the cost by some units, and returns by how much the counted usage of the request's period has changed.
func (s settlement) refundUnits(units int64) (change grants.Usage, err error) {
	tx, last := s.tx, s.head.Last
	paused := s.head.Supply().PausesIn(&s.was.Limit)
	inLastPeriod := !paused && s.was.Stamp() >= last.Since && s.was.At < last.End
	// The counter has the count of the request's window, even if an edit or the clock has moved that window.
	inCounter := !inLastPeriod && !s.was.WindowEnded(tx.now) && !tx.wasResetSince(s.request, &s.was)
	covered := s.unitsCoveredByAllowance(units, inCounter)
	overage := min(units-covered, s.head.Overage)
	var fromCounter, coveredInCounter int64
	if inCounter {
		fromCounter = units
		coveredInCounter = covered
	}
	switch {
	case inLastPeriod:
		before := s.head.Total()
		s.head.RefundLast(units-covered, s.runningOverage(s.overage()))
		s.storeGrants(nil)
		s.addGrantsToHistory(s.head.Total() - before)
	case !s.isTrackedByAccount():
	case s.findCounterUsingGrants():
		fromCounter = max(fromCounter, overage)
	default:
		s.storeOverage(s.head.Overage-overage, &s.was.Limit)
	}
	if fromCounter > 0 && s.findCounter(true) {
		_, change, err = s.refund(fromCounter, coveredInCounter, limit.Taken{})
	}
	change.Used -= covered - coveredInCounter
	if paused { // the overage of the period is that of other requests
		change.Used = -units
	}
	return change, err
}

// unitsCoveredByAllowance is grants.Usage.CoveredPart for the request. If the counter has lost the request, only the history knows the usage.
func (s settlement) unitsCoveredByAllowance(units int64, inCounter bool) int64 {
	tx := s.tx
	allowance := view.Units(s.was.Limit)
	if inCounter {
		if !s.findCounter(true) {
			return 0
		}
		return s.reconciledCounterUsage().CoveredPart(units, allowance, s.inCounter.Allowance(&tx.v.Limit))
	}
	history := tx.readHistory(s.key)
	row, found := history.At(s.was.At, s.was.At-tx.calendarShift())
	hasWholeWindow := found && row.Itemized && row.Start <= view.Start(s.was.Limit)
	if !hasWholeWindow {
		return 0
	}
	return grants.Usage{Used: usageWithinAllowance(&row)}.CoveredPart(units, allowance, allowance)
}

// chargePausedGrants takes a higher cost off the kept units if they have paused since the request, so that the counter has not.
// c is what that was charged, and becomes what the account was.
func (s settlement) chargePausedGrants(units int64, c *usageDelta) {
	if !s.isTrackedByAccount() || s.findCounterUsingGrants() {
		return
	}
	before := grants.Usage{Used: s.was.Taken}
	if s.findCounter(true) {
		before.Used = max(before.Used, view.Quota(&s.tx.v).Used()-c.counted.Used)
	}
	before = s.reconcileUsage(before, 0, &s.was.Limit)
	after := before.Add(units, view.Units(s.was.Limit))
	s.storeOverage(after.Overage, &s.was.Limit)
	c.counted = after.Minus(before)
	c.late = false
}

// settlementAllowance returns the allowance for a higher final cost in a window, which is that of the counter or else of the
// receipt. Under a billed policy that is the key's allowance of now. But a settlement names no tier and no address, so
// where those matter it is at least that of the last check.
func (k *quota) settlementAllowance(window limit.Params) int64 {
	tx := k.tx
	p := tx.policyOfCounter(k.key)
	last := view.Units(window)
	switch {
	case k.findCounter(true):
		last = k.inCounter.Allowance(&window)
	case p != nil && k.head.Total() > 0: // a receipt from below policy.OverageLevel includes the grants of its time
		last = min(last, tx.highestLimit(p, k.key))
	}
	if p == nil || !tx.isBilled(p) {
		return last
	}
	stack, _ := tx.findOverrides(p, k.key, false)
	now := stack.Effect(p.Kind, p.Limit)
	length := min(view.Length(window), limit.MaxPeriod)
	period := view.Period(now.Limit)
	samePeriod := max(length, period)/2 < min(length, period)
	addresses, _ := tx.ks.addressOverrideCounts(k.key)
	switch {
	case !samePeriod:
		return last
	case !now.Replaced && (p.HasTiers() || addresses.all.Load() > 0):
		return max(last, view.Units(now.Limit))
	}
	return view.Units(now.Limit)
}
