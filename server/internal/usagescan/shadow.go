package usagescan

import (
	"slices"

	"github.com/stint-dev/stint/engine"
)

// shadowUse indicates whether shadow mode lets over-limit requests pass under a policy. Such requests are in the
// usage history but not in the counter. The same is true of usage before a reset, which the OVER filter must
// ignore, and the stored data cannot distinguish the two. OVER therefore uses the history only if shadow mode may
// explain the difference.
type shadowUse int

const (
	noShadow   shadowUse = iota
	someShadow           // a request has passed in shadow mode, set by a rule, a check or an earlier policy version
	allShadow            // the policy has SHADOW
)

func detectShadowUse(tx *engine.Tx, p *engine.Policy) shadowUse {
	if p.Shadow {
		return allShadow
	}
	if slices.ContainsFunc(tx.PolicyStats(), func(s engine.PolicyStats) bool { return s.Name == p.Name && s.Shadowed > 0 }) {
		return someShadow
	}
	return noShadow
}

// includeShadowUsage adjusts the current period's row to count the usage that shadow mode let pass.
func (s shadowUse) includeShadowUsage(r Row) Row {
	recorded := r.Limit - r.Period.Remaining()
	if s == allShadow || (s == someShadow && recorded > r.Limit) {
		r.counted = max(r.counted, recorded)
	}
	return r
}
