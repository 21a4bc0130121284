package layers

import (
	"fmt"
	"slices"

	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// CheckWindow returns an error if o is a temporary limit with a shorter window than a limit that applies after it.
// All limits of a key share one counter, so the shorter window would expire the count of the longer one, and the key
// would get that limit a second time. s holds the key's layers, above those of its enclosing networks.
//
// A calendar quota saves its count, and buckets and concurrency limits have no window.
func (s *Stack) CheckWindow(p *policy.Policy, o policy.Override) error {
	hasWindow := p.Kind == limit.KindFixed || p.Kind == limit.KindSliding || p.Kind == limit.KindLog
	if !hasWindow || o.Rule != policy.OtherLimit || isPermanent(o) {
		return nil
	}
	longest := s.longestWindowAfter(p, o.Until)
	if view.Period(o.Limit) >= longest {
		return nil
	}
	advised := o.Limit
	view.SetPeriod(&advised, longest)
	window := policy.Pace(p.Kind, advised)
	return fmt.Errorf("a temporary override with the shorter window %s would erase the key's count for %s: give it the window %s, as in '%d %s'",
		policy.Pace(p.Kind, o.Limit), window, window, view.Units(advised), window)
}

// longestWindowAfter returns the longest window, in ns, among the limits that apply at some time after t.
func (s *Stack) longestWindowAfter(p *policy.Policy, t int64) (longest int64) {
	for _, o := range slices.Backward(s.Layers) {
		if !isLimitOrExemption(o) || o.Until <= t {
			continue
		}
		longest = max(longest, view.Period(o.Limit)) // 0 for an exemption
		if isPermanent(o) {
			return longest
		}
		t = o.Until
	}
	return max(longest, view.Period(p.Limit))
}
