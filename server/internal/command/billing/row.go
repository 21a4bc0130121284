package billing

import (
	"math"
	"math/bits"

	"github.com/stint-dev/stint/engine"
)

// Row is a key's usage in one period, or the sum over several periods. In a sum, Limit and Remaining come from the
// latest period.
type Row struct {
	engine.Period
	Remaining int64
	Ended     bool

	counted int64 // units counted against the limit
}

// Current returns the row of a key's current period.
func Current(u *engine.Usage) Row {
	counted := u.Current.Limit - u.Remaining - u.Withheld // u.Counted would include usage covered by an earlier, higher allowance
	return Row{Period: u.Current, Remaining: u.Remaining, counted: counted}
}

// Past returns the row of u.Past[i].
func Past(u *engine.Usage, i int) Row {
	r := Row{Period: u.Past[i], Remaining: u.Past[i].Remaining(), Ended: true}
	r.counted = r.Limit - r.Remaining
	if !r.Itemized { // recorded by a release before 0.6
		r.Overage = max(-r.Remaining, 0)
		r.Settled = -1
	}
	return r
}

func (r *Row) isEmpty() bool { return r.Used == 0 && r.Granted == 0 }

// addEarlierPeriod adds an earlier period's totals to r. Only the grant units spent in that period are added:
// unspent units have either expired, or were carried over and are already included in r.
func (r *Row) addEarlierPeriod(earlier *Row) {
	r.Start = earlier.Start
	r.Date = earlier.Date
	r.Used = addSaturating(r.Used, earlier.Used)
	r.Exempt = addSaturating(r.Exempt, earlier.Exempt)
	notCarried := max(earlier.Granted-r.Carried, 0)
	r.Granted = addSaturating(r.Granted, min(notCarried, earlier.Overage))
	r.Carried = earlier.Carried
	r.Overage = addSaturating(r.Overage, earlier.Overage)
	if r.Settled < 0 || earlier.Settled < 0 {
		r.Settled = -1
	} else {
		r.Settled = addSaturating(r.Settled, earlier.Settled)
	}
}

func addSaturating(a, b int64) int64 { return a + min(b, math.MaxInt64-a) }

// hasUsedPercent reports whether at least the given percentage of the limit is used.
func (r *Row) hasUsedPercent(percent int64) bool {
	if r.Limit == 0 && r.counted <= 0 {
		// If a key has usage and its limit was lowered to 0, count it as 100% used, as for any other lowered limit.
		return percent == 0 || (percent <= 100 && r.Used > r.Exempt)
	}
	usedHi, usedLo := bits.Mul64(uint64(max(r.counted, 0)), 100)
	hi, lo := bits.Mul64(uint64(r.Limit), uint64(percent))
	return usedHi > hi || (usedHi == hi && usedLo >= lo)
}
