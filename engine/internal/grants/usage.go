package grants

import (
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// maxUsed is the highest count of a calendar window.
const maxUsed = 2 * limit.MaxUnits

// Usage is the count of a calendar quota. Overage is the part of it that the allowance did not cover when it was charged.
type Usage struct{ Used, Overage int64 }

// UsageOf returns that of a calendar window whose stored limit has that allowance.
func UsageOf(v *limit.Value, allowance int64) Usage {
	counter := view.Quota(v)
	if counter.StoresOverage() {
		return Usage{Used: counter.Used(), Overage: counter.Overage()}
	}
	return Usage{Used: counter.Used(), Overage: max(counter.Used()-allowance, 0)}
}

// Store is the inverse of UsageOf. The overage takes a word only after a change of the allowance, so other counters keep
// their size and their format level.
func (u Usage) Store(v *limit.Value, allowance int64) {
	view.ClearUsage(v)
	counter := view.Quota(v)
	counter.SetUsed(u.Used)
	if u.Overage != max(u.Used-allowance, 0) {
		counter.SetOverage(u.Overage)
	}
}

// Covered is the usage that an allowance has covered.
func (u Usage) Covered() int64 { return u.Used - u.Overage }

// Covering returns u with a count that is high enough for so many covered units besides its overage.
func (u Usage) Covering(covered int64) Usage {
	return Usage{Used: min(max(u.Used, covered+u.Overage), maxUsed), Overage: u.Overage}
}

// Excess is the usage that a former, higher allowance has covered beyond this one. Grants do not pay for it.
func (u Usage) Excess(allowance int64) int64 { return max(u.Covered()-allowance, 0) }

// Add returns the usage after a charge, which takes what is left of the allowance first. Units below 0 are a refund,
// which comes off the overage first.
func (u Usage) Add(units, allowance int64) Usage {
	if units < 0 {
		return Usage{Used: max(u.Used+units, 0), Overage: max(u.Overage+units, 0)}
	}
	units = min(units, maxUsed-u.Used)
	left := max(allowance-u.Covered(), 0)
	return Usage{Used: u.Used + units, Overage: u.Overage + max(units-left, 0)}
}

// CoveredPart returns how many units of a lower final cost come off the covered usage, before the overage. then is the
// allowance of the request, and now the allowance of the key's last check.
//
// While the request's allowance is not used up, the request has caused no overage, so the overage belongs to other requests.
// After a downgrade, freeing allowance reduces the overage, as under a plain charge.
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
