package view

import "github.com/stint-dev/stint/engine/limit"

// QuotaCounter is a view of a value of limit.KindCalendar. The counter's window is the value's Limit.
type QuotaCounter struct{ v *limit.Value }

// Quota returns the view of a calendar quota's counter. An empty value reads as zero usage.
func Quota(v *limit.Value) QuotaCounter { return QuotaCounter{v} }

// NewQuota returns a counter without a stored overage.
func NewQuota(window limit.Params, used int64) limit.Value {
	return limit.Value{Kind: limit.KindCalendar, Limit: window, W: [3]int64{used}}
}

// Used returns the units that were charged in the window, including the overage.
func (c QuotaCounter) Used() int64 { return c.v.W[0] }

// SetUsed sets the count without changing the stored overage.
func (c QuotaCounter) SetUsed(used int64) { c.v.W[0] = used }

// StoresOverage reports whether the counter has an explicit overage. Otherwise the overage is the usage above the allowance.
func (c QuotaCounter) StoresOverage() bool { return c.v.W[1] != 0 }

// Overage returns the explicit overage. It is valid only if StoresOverage is true.
func (c QuotaCounter) Overage() int64 { return c.v.W[1] - 1 }

// SetOverage stores an explicit overage, which may be 0.
func (c QuotaCounter) SetOverage(overage int64) { c.v.W[1] = overage + 1 }

// ClearUsage resets the usage of a bucket or window to zero, and keeps its limit and ban. It does not clear state
// in v.Object.
func ClearUsage(v *limit.Value) { v.W = [3]int64{} }

// NewBucket returns the value of a token bucket or a leaky bucket.
func NewBucket(kind limit.Kind, l limit.Params, b limit.Bucket) limit.Value {
	return limit.Value{Kind: kind, Limit: l, W: [3]int64{b.FullAt, b.Rem}}
}

// Number is a Redis string that holds an integer.
type Number struct {
	Int   int64
	Until int64 // the key's expiry, unix ns
}

// NumberOf reads a value of limit.KindNumber.
func NumberOf(v *limit.Value) Number { return Number{Until: v.W[0], Int: v.W[1]} }

// Value is the inverse of NumberOf.
func (n Number) Value() limit.Value {
	return limit.Value{Kind: limit.KindNumber, W: [3]int64{n.Until, n.Int}}
}

// Mark is a reset marker, which records when a counter or a hash slot's counters were reset. It is stored as a
// Number in a hidden database.
type Mark struct {
	At    int64 // roughly the time of the reset, unix ns
	Until int64 // the marker's expiry, unix ns
}

// MarkOf reads a reset marker. A missing value gives the zero Mark.
func MarkOf(v *limit.Value) Mark { return Mark{Until: v.W[0], At: v.W[1]} }

// Value is the inverse of MarkOf.
func (m Mark) Value() limit.Value { return Number{Int: m.At, Until: m.Until}.Value() }
