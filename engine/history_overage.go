package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
	"github.com/stint-dev/stint/engine/limit"
)

// From policy.OverageLevel on, a period of a history also has its grants, its overage and its settled usage. Its overage is
// all usage that was neither exempt nor covered by the allowance, so it includes what shadow mode has kept off the counter.

// unknownSettled is the Settled of a period that has missed settlements.
const unknownSettled = -1

// usageDelta is what a request, a settlement or a refund adds to a period. Its numbers may be below 0.
type usageDelta struct {
	units   int64
	counted grants.Usage // what the counter got of them
	settled int64        // the final cost of a settlement
	exempt  bool

	// late says that the units have missed the counter of their period, which would have counted them.
	late bool
}

// addTo records the charge.
func (c *usageDelta) addTo(p *Period) {
	overage := p.Overage
	switch {
	case c.exempt:
	case c.late:
		allowanceLeft := max(p.Limit-p.Granted-usageWithinAllowance(p), 0)
		overage += max(c.units-allowanceLeft, 0)
	default:
		overage += c.units - c.counted.Covered()
	}
	settled := p.Settled
	if settled != unknownSettled {
		settled += c.settled
	}
	usagehistory.Add(p, c.units, c.exempt)
	if p.Itemized {
		p.Overage = min(max(overage, 0), p.Used-p.Exempt)
		p.Settled = min(settled, p.Used)
	}
}

// usageWithinAllowance returns the usage of a period that the allowance has covered.
func usageWithinAllowance(p *Period) int64 { return p.Used - p.Exempt - p.Overage }

// periodGrants returns the grants of the account that the running period has, or can spend.
func (k *quota) periodGrants() int64 { return k.head.Total() - k.head.SpentEarlier() }

// grantsRemovedDuring returns the grants of the running period that the account no longer has.
func (k *quota) grantsRemovedDuring(p *Period) int64 { return max(p.Granted-k.periodGrants(), 0) }

// periodLimitOffset returns by how much the limit of the running period is above that of a check.
func (k *quota) periodLimitOffset(p *Period) int64 {
	return k.grantsRemovedDuring(p) - k.head.SpentEarlier()
}

// setPeriodGrants gives the running period, which has the limit of a check, the grants of the key. Those that were spent before a
// reset, or in an earlier period of the key's override, stay in it as their overage does. The bill would otherwise have
// them as a debt. wholeCount says that the period gets all usage of the counter.
func (k *quota) setPeriodGrants(p *Period, fresh, wholeCount bool) {
	spentAndGone := min(k.grantsRemovedDuring(p), p.Overage)
	if wholeCount {
		spentAndGone = max(spentAndGone, k.head.SpentEarlier())
	} else if k.head.Saved.Ended.IsDuring(grants.Window{Start: p.Start + k.tx.calendarShift()}) { // it has spent them itself
		spentAndGone = max(spentAndGone, min(k.head.SpentEarlier(), p.Overage))
	}
	p.Granted = unitsWithGrants(k.periodGrants(), spentAndGone)
	p.Limit = max(unitsWithGrants(p.Limit, spentAndGone-k.head.SpentEarlier()), 0)
	if fresh {
		p.Carried = min(max(k.head.Kept, 0), k.periodGrants())
	}
}

// upgradeLegacyPeriod itemizes a period that an older release has begun, and whose last request had that limit. It
// gets at least the overage of its counter, because grants are going to pay for that.
func upgradeLegacyPeriod(p *Period, lastLimit int64, counted grants.Usage) {
	allowance := max(lastLimit-p.Granted, 0)
	used := p.Used - p.Exempt
	p.Overage = max(used-allowance, min(counted.Overage, used), 0)
	p.Settled = unknownSettled
	p.Forgiven = p.Overage > 0 // for all that is known
}

// addMissedUsage records usage that only the counter had. The overage is that of the whole count.
func addMissedUsage(p *Period, missed grants.Usage) {
	usagehistory.Add(p, missed.Used, false)
	if p.Itemized {
		p.Overage = min(max(p.Overage, missed.Overage), p.Used-p.Exempt)
		p.Settled = unknownSettled
	}
}

// addGrantsToHistory adds units to the grants of the key's running period, if its history has that.
func (k *quota) addGrantsToHistory(units int64) {
	tx := k.tx
	h := tx.readHistory(k.key).Head
	if units == 0 || !h.Period.Itemized || tx.CalendarNow() >= h.Period.End {
		return
	}
	h.Period.Granted = min(max(h.Period.Granted+units, 0), limit.MaxUnits)
	h.Period.Limit = min(max(h.Period.Limit+units, 0), limit.MaxUnits)
	tx.putHistory(k.key, &h)
}

// recordResetInHistory notes in the running period if a reset has forgiven a debt.
func (k *quota) recordResetInHistory() {
	tx := k.tx
	h := tx.readHistory(k.key).Head
	if h.Period.Overage > k.grantsRemovedDuring(&h.Period) && tx.CalendarNow() < h.Period.End {
		h.Period.Forgiven = true
		tx.putHistory(k.key, &h)
	}
}
