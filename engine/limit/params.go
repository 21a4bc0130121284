package limit

// UnitsOf returns the capacity of a bucket, or the limit of any other algorithm.
func UnitsOf(l Params) int64 { return WindowLimitOf(l).Limit }

// PeriodOf returns the period of a window or of a bucket's rate, the TTL of a lease, or the usual length of a
// calendar policy's windows, in nanoseconds. A calendar quota's counter has no period: see limit.CalendarLimitOf.
func PeriodOf(l Params) int64 { return WindowLimitOf(l).Period }
