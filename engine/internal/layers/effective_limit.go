package layers

import (
	"cmp"
	"math/bits"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Effect is a key's effective limit after its overrides are applied, ignoring blocks.
type Effect struct {
	Limit    limit.Params
	Zone     *calendar.Zone // nil means the policy's time zone
	Exempt   bool
	Replaced bool // an override replaced the limit, so the tier does not matter
	Clipped  bool // a raise was clamped to the algorithm's maximum limit
}

// Effect computes the key's effective limit. It starts from the tier's limit, and applies the layers from bottom to
// top.
func (s *Stack) Effect(kind limit.Kind, tier limit.Params) Effect {
	e := Effect{Limit: tier}
	for i := range s.Layers {
		switch o := &s.Layers[i]; {
		case o.Rule == policy.Open:
			e.Exempt = true
		case o.Rule == policy.OtherLimit:
			e = Effect{Limit: o.Limit, Zone: o.Zone, Replaced: true}
		case o.Rule.Raises():
			e.applyRaise(kind, o)
		}
	}
	e.Zone = cmp.Or(s.Zone, e.Zone)
	return e
}

func isBucket(k limit.Kind) bool { return k == limit.KindBucket || k == limit.KindLeak }

// applyRaise raises e.Limit. A factor multiplies both the capacity and a bucket's rate. An addition increases only
// the capacity.
func (e *Effect) applyRaise(kind limit.Kind, by *policy.Override) {
	amount := view.Raise(by.Limit)
	units := view.Units(e.Limit) + amount
	if by.Rule == policy.Times {
		units = mulSaturating(view.Units(e.Limit), amount)
	}
	if by.Rule == policy.Times && isBucket(kind) {
		rate := view.Rate(e.Limit)
		rate.Count = e.clamp(mulSaturating(rate.Count, amount), limit.MaxUnits)
		view.SetRate(&e.Limit, rate)
	}
	view.SetUnits(&e.Limit, e.clamp(units, highestLimit(kind, e.Limit)))
}

func (e *Effect) clamp(n, maxValue int64) int64 {
	e.Clipped = e.Clipped || n > maxValue
	return min(n, maxValue)
}

// mulSaturating returns a*b, or limit.MaxUnits+1 if the product exceeds limit.MaxUnits.
func mulSaturating(a, b int64) int64 {
	hi, lo := bits.Mul64(uint64(a), uint64(b))
	if hi != 0 || lo > limit.MaxUnits {
		return limit.MaxUnits + 1
	}
	return int64(lo)
}

// highestLimit is the highest capacity or limit that the algorithm allows with the rate of l.
func highestLimit(kind limit.Kind, l limit.Params) int64 {
	if kind == limit.KindLog {
		return limit.MaxLogLimit
	}
	rate := view.Rate(l)
	hi, lo := bits.Mul64(limit.MaxFill, uint64(rate.Count))
	if !isBucket(kind) || hi >= uint64(rate.Period) {
		return limit.MaxUnits
	}
	fills, _ := bits.Div64(hi, lo, uint64(rate.Period))
	return int64(min(fills, limit.MaxUnits))
}
