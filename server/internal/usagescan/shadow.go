package usagescan

import (
	"slices"

	"github.com/stint-dev/stint/engine"
)

// shadowUse says whether a policy lets requests pass in shadow mode. The counter lacks those, and the history has them.
// The history also has the usage before a reset, which OVER leaves out, and nothing that is stored tells the two apart.
// So OVER goes by the history only where shadow mode can be the cause of the difference.
type shadowUse int

const (
	noShadow   shadowUse = iota
	someShadow           // a rule, a check or a former version of the policy has let a request pass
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

// includeShadowUsage makes the row of a running period count what shadow mode has let pass.
func (s shadowUse) includeShadowUsage(r Row) Row {
	recorded := r.Limit - r.Period.Remaining()
	if s == allShadow || (s == someShadow && recorded > r.Limit) {
		r.counted = max(r.counted, recorded)
	}
	return r
}
