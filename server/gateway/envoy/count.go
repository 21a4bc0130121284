package envoy

import "github.com/stint-dev/stint/server/internal/rulestats"

// countDecisions counts the result of each descriptor for its rule. allowed is the decision on the whole request.
func (r *request) countDecisions(allowed bool) {
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if x.limit != nil && !x.refund {
			x.limit.Origin.CountDecision(x.statsResult(allowed))
		}
	}
}

func (x *descriptor) statsResult(requestAllowed bool) rulestats.Result {
	switch {
	case x.limit.Unlimited:
		return rulestats.Allowed
	case x.answer == nil:
		return rulestats.Undecided
	case requestAllowed && !x.answer.Allowed: // in quota mode: this quota is exhausted, but another one is not
		return rulestats.Shadow
	}
	return rulestats.ResultOf(x.answer)
}
