package envoy

import (
	"slices"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/rules"
)

// detectDroppedCosts looks for quotas that never take effect because their rule lacks "force". It records two
// symptoms: checks with 0 hits, and reported costs that go uncharged because a limit denies them. Call it after the
// descriptors are decided.
func (h *Handler) detectDroppedCosts(r *request) {
	// Limits that are decided together charge nothing if one of them denies.
	denied := slices.ContainsFunc(r.descriptors, func(x descriptor) bool { return x.apart == ask.Together && x.isOverLimit() })
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if x.answer == nil || x.refund || !hasPolicyWithoutForce(x.limit) {
			continue
		}
		uncharged := x.isOverLimit() || (denied && x.apart == ask.Together)
		switch {
		case x.cost == 0:
			h.Asker.Wiring.NoteZeroHits(liveRules{h.Rules}, x.limit.Origin.Match)
		case x.hasExplicitCost() && uncharged:
			h.Asker.Wiring.NoteDeniedCost(h.Log, liveRules{h.Rules}, x.limit.Origin.Match)
		}
	}
}

// isOverLimit reports whether the descriptor was denied because its cost did not fit, and not by a block or an outage.
func (x *descriptor) isOverLimit() bool {
	if x.answer == nil || x.answer.Allowed {
		return false
	}
	reason := check.Reason(x.answer.Reason)
	return reason == check.ReasonQuota || reason == check.ReasonReduced
}

// hasPolicyWithoutForce reports whether l uses a named policy and does not set "force".
func hasPolicyWithoutForce(l *rules.EnvoyLimit) bool {
	return !l.Force && !policy.IsInline(l.Policy)
}

// liveRules implements check.EnvoyRules.
type liveRules struct{ live *rules.Live[*rules.Envoy] }

func (r liveRules) EachUnforced(visit func(descriptor string)) {
	r.live.Rules().EachLimit(func(l *rules.EnvoyLimit) {
		if hasPolicyWithoutForce(l) {
			visit(l.Origin.Match)
		}
	})
}
