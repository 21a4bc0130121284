package envoy

import "github.com/stint-dev/stint/server/rules"

// countDecisions counts the result of each descriptor for its rule. allowed is the decision on the whole request.
func (r *request) countDecisions(allowed bool) {
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if x.limit != nil && !x.refund {
			x.limit.Origin.CountDecision(x.statsResult(allowed))
		}
	}
}

func (x *descriptor) statsResult(requestAllowed bool) rules.Result {
	switch {
	case x.limit.Unlimited:
		return rules.ResultAllowed
	case x.answer == nil:
		return rules.ResultUndecided
	case requestAllowed && !x.answer.Allowed: // in quota mode: this quota is exhausted, but another one is not
		return rules.ResultShadow
	}
	return rules.ResultOf(x.answer)
}
