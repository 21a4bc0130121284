package envoy

import (
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/dispatch"
)

// denyZeroQuotaChecks denies checks with 0 hits if the descriptor is forced and the caller's quota is 0. The store
// allows such a check, and the real cost is charged later. Every caller who has never paid would thus get one free
// request. answers holds the results for r.limits.
//
// The effective quota, including grants, is known only from the store's reply, so each such request needs a second
// command. That command requests one unit, so that the denial is counted like any other. It also refunds the
// all-or-nothing limits that the first command charged.
func (h *Handler) denyZeroQuotaChecks(r *request, answers []answer.Limit) {
	var second []dispatch.Limit
	charged := true // whether the all-or-nothing limits were charged
	revoked := false
	at := 0
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if !x.isLimited() {
			continue
		}
		asked := r.limits[at]
		l := &answers[at]
		at++
		together := x.apart == dispatch.Together
		charged = charged && (l.Allowed || !together)
		if !h.isAllowedWithZeroQuota(x, l) {
			continue
		}
		l.Allowed = false
		l.Wait = answer.Never
		l.Reason = string(check.ReasonQuota)
		revoked = revoked || together
		asked.Cost = 1
		asked.Apart = dispatch.Alone
		second = append(second, asked)
	}
	if charged && revoked {
		second = r.appendRefunds(second, answers)
	}
	if len(second) > 0 {
		_, _, _ = h.Asker.Enforce(second) // the denial stands if this fails
	}
}

// isAllowedWithZeroQuota reports whether the store allowed a check of 0 hits against a limit of 0, for a
// forced descriptor that is enforced. Only a calendar quota can be 0. The result is false for exempt keys and soft tiers. It is
// also false if a failure mode decided, because failure modes do not know all grants.
func (h *Handler) isAllowedWithZeroQuota(x *descriptor, l *answer.Limit) bool {
	checks := x.force && x.cost == 0 && !x.refund && !x.limit.Shadow
	if !checks || l.Quota != 0 || l.Uncapped || check.Reason(l.Reason) != check.ReasonOK {
		return false
	}
	if !x.limit.Quota {
		return !l.Shadow
	}
	tx := h.Asker.State.Begin(0) // look up the policy, because l.Shadow is always set in quota mode
	defer tx.End()
	p := check.FindPolicy(x.limit.Policy, tx.Policy)
	return p == nil || !p.Shadow
}

// appendRefunds appends a refund for each all-or-nothing limit that was charged, and adds the cost back to
// Remaining in answers.
func (r *request) appendRefunds(to []dispatch.Limit, answers []answer.Limit) []dispatch.Limit {
	for i, asked := range r.limits {
		l := &answers[i]
		if asked.Apart == dispatch.Together && asked.Cost > 0 && check.Reason(l.Reason) == check.ReasonOK {
			l.Remaining += asked.Cost
			asked.Apart = dispatch.Refund
			to = append(to, asked)
		}
	}
	return to
}
