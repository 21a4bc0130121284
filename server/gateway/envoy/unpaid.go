package envoy

import (
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/internal/check"
)

// denyZeroQuotaChecks denies the checks of 0 hits whose cost will be forced on a limit of 0. Such a check fits any limit, so each
// caller who has never paid would get one request for free. answers are those to r.asked.
//
// Only the answer tells the limit with its grants. So these callers, and no others, cost a second command. It asks for one
// unit, so that the denial counts as any other, and refunds the limits that are all or nothing with it.
func (h *Handler) denyZeroQuotaChecks(r *request, answers []answer.Limit) {
	var second []ask.Limit
	charged := true // the limits that were decided together
	revoked := false
	at := 0
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if !x.isLimited() {
			continue
		}
		asked := r.asked[at]
		l := &answers[at]
		at++
		together := x.apart == ask.Together
		charged = charged && (l.Allowed || !together)
		if !h.isAllowedWithZeroQuota(x, l) {
			continue
		}
		l.Allowed = false
		l.Wait = answer.Never
		l.Reason = string(check.ReasonQuota)
		revoked = revoked || together
		asked.Cost = 1
		asked.Apart = ask.Alone
		second = append(second, asked)
	}
	if charged && revoked {
		second = r.appendRefunds(second, answers)
	}
	if len(second) > 0 {
		_, _, _ = h.Asker.Enforce(second) // the denial stands if this fails
	}
}

// isAllowedWithZeroQuota reports whether the store has allowed a descriptor's check although the limit is 0, as only that of a calendar
// quota can be. An exemption has another reason. So has a failure mode, which does not know all grants.
func (h *Handler) isAllowedWithZeroQuota(x *descriptor, l *answer.Limit) bool {
	checks := x.limit.Force && x.cost == 0 && !x.refund && !x.limit.Shadow
	if !checks || l.Quota != 0 || check.Reason(l.Reason) != check.ReasonOK {
		return false
	}
	if !x.limit.Quota {
		return !l.Shadow
	}
	tx := h.Asker.State.Begin(0) // in quota mode, every answer has Shadow
	defer tx.End()
	p := check.FindPolicy(x.limit.Policy, tx.Policy)
	return p == nil || !p.Shadow
}

// appendRefunds appends what undoes the charges of the limits that were decided together, and corrects their answers.
func (r *request) appendRefunds(to []ask.Limit, answers []answer.Limit) []ask.Limit {
	for i, asked := range r.asked {
		l := &answers[i]
		if asked.Apart == ask.Together && asked.Cost > 0 && check.Reason(l.Reason) == check.ReasonOK {
			l.Remaining += asked.Cost
			asked.Apart = ask.Refund
			to = append(to, asked)
		}
	}
	return to
}
