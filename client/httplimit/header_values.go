package httplimit

import (
	"context"
	"strings"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/internal/admit"
	algorithm "github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
)

// buildDecision converts the client's results into the Decision from which the response headers are written.
func (m *middleware) buildDecision(ctx context.Context, all *client.Result, charges []limitCharge) Decision {
	d := Decision{Allowed: all.Allowed, Wait: all.RetryAfter, Limits: make([]answer.Limit, len(charges))}
	for i := range charges {
		p, l := &charges[i], &d.Limits[i]
		p.shown = l
		if p.covered != nil {
			*l = *p.covered
			continue
		}
		*l = p.toHeaderLimit()
		if d.Allowed && m.fields&^RetryAfterMs != 0 && p.needsNextUnitLookup(l) {
			if next, err := m.client.NextUnit(ctx, p.tiered, p.id); err == nil { // an error is ignored, because l.Reset is a safe upper bound
				l.Next = min(max(next, time.Millisecond), l.Reset)
				l.Lifetime = next == client.Never // Never means that the prepaid balance (GrantKept) is spent
			}
		}
	}
	return d
}

func (p *limitCharge) toHeaderLimit() answer.Limit {
	r := &p.result
	name, _, _ := strings.Cut(p.base, ":") // an inline limit is named after its algorithm
	if r.Reason == admit.ReasonUnknownPolicy {
		return answer.Limit{Name: name, Allowed: true, Reason: "open"}
	}
	l := answer.Limit{
		Name: name, Quota: r.Limit, Allowed: r.Allowed, Remaining: r.Remaining,
		Wait: r.RetryAfter, Reset: r.ResetAfter, Reason: r.Reason, Shadow: r.Reason == "shadow",
	}
	// Infer whether the limit is a non-renewing balance, because the reply does not say. In a real decision, each
	// of these signs identifies one: the limit is 0, it never resets, or it permanently denies a cost that is
	// within the limit.
	spent := r.Reason == "quota" && r.RetryAfter == client.Never && p.due <= r.Limit
	l.Lifetime = spent || r.Limit == 0 || (r.ResetAfter == client.Never && r.Reason != "blocked")
	if p.inline != nil && algorithm.WindowLimitOf(p.inline.Limit).Limit == r.Limit { // the inline rate does not apply if an override or mode Local has changed the limit
		l.Describe(p.inline, time.Now().UnixNano())
		l.Leaky = false // the middleware applies the delay itself
	}
	if r.Reason == "error" { // omit an undecided limit from the headers
		l.Quota = 0
	}
	if p.running {
		l.Unit = policy.ConcurrentRequests
	}
	return l
}

// needsNextUnitLookup reports whether to spend a second round trip on finding out when the next unit is available.
// The reply gives only the time until the limit has fully refilled, and a caller who sees r=0 in the RateLimit
// header would pause for that long.
func (p *limitCharge) needsNextUnitLookup(l *answer.Limit) bool {
	if p.inline != nil && (p.inline.Kind == algorithm.KindFixed || p.inline.Kind == algorithm.KindCalendar) {
		return false
	}
	return l.Remaining <= 0 && l.Next == 0 && l.Quota > 1 && l.Reset > time.Second && !l.Shadow && p.result.Lease == "" && !p.result.Local
}
