package billing

import (
	"fmt"
	"slices"

	"github.com/stint-dev/stint/engine"
)

// shadowUse indicates whether shadow mode lets over-limit requests pass under a policy. It decides whether the OVER
// filter reads a key's usage history or only its counter.
//
// The history can exceed the counter for two reasons: requests passed in shadow mode, or the counter was reset.
// OVER must count the shadow requests but ignore usage before a reset, and the stored data cannot tell them apart.
// OVER therefore uses the history only if shadow mode may explain the difference.
type shadowUse int

const (
	noShadow   shadowUse = iota
	someShadow           // a rule, a check or an earlier policy version has let a request pass in shadow mode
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

// checkShadowIsRecorded returns an error if the export would lack the requests that shadow mode lets pass.
func (q *Query) checkShadowIsRecorded(p *engine.Policy) error {
	if q.Partial || !p.ShadowsUnrecorded() {
		return nil
	}
	advice := "add a history, such as HISTORY 12"
	if p.IsLifetime() {
		advice = "end shadow mode, because a lifetime quota has no history"
	}
	return fmt.Errorf("NOHISTORY policy '%s' is in shadow mode without HISTORY, so its usage over the limit is not recorded: %s", p.Name, advice)
}
