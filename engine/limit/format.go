package limit

import "strconv"

// periodUnits lists the units of a period with their lengths in ns, longest first.
var periodUnits = [...]struct {
	ns   int64
	name string
}{
	{7 * 24 * 3600e9, "w"}, {24 * 3600e9, "d"}, {3600e9, "h"}, {60e9, "m"}, {1e9, "s"}, {1e6, "ms"}, {1, "ns"},
}

// PeriodString formats ns nanoseconds in the longest unit that divides it evenly: 90s, 1h, 250ms. ParsePeriod
// accepts the result if the period is a whole number of milliseconds. Other periods are formatted in ns.
func PeriodString(ns int64) string {
	for _, u := range periodUnits {
		if ns%u.ns == 0 {
			return strconv.FormatInt(ns/u.ns, 10) + u.name
		}
	}
	return "" // not reached: every number is a multiple of 1
}

// String formats the rate like 100/m or 7/250ms. ParseRate accepts the result if the period is a whole number of
// milliseconds.
func (r Rate) String() string {
	period := PeriodString(r.Period)
	if period[0] == '1' && (period[1] < '0' || period[1] > '9') {
		period = period[1:]
	}
	return strconv.FormatInt(r.Count, 10) + "/" + period
}
