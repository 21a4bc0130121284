package grants

import (
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// maxUsed is the maximum usage that a calendar quota's counter can hold.
const maxUsed = 2 * limit.MaxUnits

// Usage is the usage of a calendar quota. Overage is the part of Used that exceeded the allowance at the time it
// was charged.
type Usage struct{ Used, Overage int64 }

// UsageOf returns the usage in the calendar counter v. allowance is v's stored limit without grants.
func UsageOf(v *limit.Value, allowance int64) Usage {
	counter := view.Quota(v)
	if counter.StoresOverage() {
		return Usage{Used: counter.Used(), Overage: counter.Overage()}
	}
	return Usage{Used: counter.Used(), Overage: max(counter.Used()-allowance, 0)}
}

// Store writes u to the counter v, as the inverse of UsageOf. The overage is stored only if it cannot be derived
// from the count, which happens after the allowance changes. A counter without a stored overage is smaller, and
// needs no higher format level.
func (u Usage) Store(v *limit.Value, allowance int64) {
	view.ClearUsage(v)
	counter := view.Quota(v)
	counter.SetUsed(u.Used)
	if u.Overage != max(u.Used-allowance, 0) {
		counter.SetOverage(u.Overage)
	}
}

// Covered returns the usage that was within the allowance.
func (u Usage) Covered() int64 { return u.Used - u.Overage }

// Covering returns u with Used raised, if necessary, so that u.Covered() is at least covered.
func (u Usage) Covering(covered int64) Usage {
	return Usage{Used: min(max(u.Used, covered+u.Overage), maxUsed), Overage: u.Overage}
}

// Excess returns by how much u.Covered() exceeds allowance, which happens after the allowance is lowered. The
// excess is not charged to grants.
func (u Usage) Excess(allowance int64) int64 { return max(u.Covered()-allowance, 0) }

// Add returns the usage after charging units, which consume the remaining allowance before they become overage.
// Negative units are a refund, which reduces the overage first.
func (u Usage) Add(units, allowance int64) Usage {
	if units < 0 {
		return Usage{Used: max(u.Used+units, 0), Overage: max(u.Overage+units, 0)}
	}
	units = min(units, maxUsed-u.Used)
	left := max(allowance-u.Covered(), 0)
	return Usage{Used: u.Used + units, Overage: u.Overage + max(units-left, 0)}
}

// CoveredPart returns how many units of a refund are deducted from u.Covered() before the overage is reduced. The
// refund is for a request that is settled at a lower cost. requestAllowance is the allowance when that request was
// made, and currentAllowance is the allowance at the key's last check.
//
// If requestAllowance is not used up, the request caused no overage, so the refund goes to the covered usage first.
// After a downgrade, the covered usage falls only as far as currentAllowance. The remaining units reduce the
// overage, as in Add.
func (u Usage) CoveredPart(units, requestAllowance, currentAllowance int64) int64 {
	switch covered := u.Covered(); {
	case covered >= requestAllowance:
		return 0
	case covered >= currentAllowance:
		return min(units, covered-currentAllowance)
	default:
		return min(units, covered)
	}
}

// Minus returns by how much u differs from an earlier usage.
func (u Usage) Minus(earlier Usage) Usage {
	return Usage{Used: u.Used - earlier.Used, Overage: u.Overage - earlier.Overage}
}
