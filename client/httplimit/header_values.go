package httplimit

import (
	"context"
	"strings"
	"time"

	"github.com/stint-dev/stint/client"
	algorithm "github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
)

// withoutTier returns the policy that a word such as api@pro names.
func withoutTier(policyRef string) string {
	name, _, _ := policy.CutTier([]byte(policyRef))
	return string(name)
}

// parseInline returns a policy that is written out, or nil for a name. An invalid one is reported when it is
// used.
func parseInline(text string) *policy.Policy {
	p := new(policy.Policy)
	if !policy.IsInline([]byte(text)) || policy.ParseInline([]byte(text), p) != nil {
		return nil
	}
	return p
}

// buildDecision turns the client's results into what the headers are written from.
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
			if next, err := m.client.NextUnit(ctx, p.policy, p.id); err == nil { // otherwise Reset is a safe bound
				l.Next = min(max(next, time.Millisecond), l.Reset)
				l.Lifetime = next == client.Never // the last kept unit is spent
			}
		}
	}
	return d
}

func (p *limitCharge) toHeaderLimit() answer.Limit {
	r := &p.result
	name, _, _ := strings.Cut(p.base, ":") // of a policy that is written out: the algorithm
	l := answer.Limit{
		Name: name, Quota: r.Limit, Allowed: r.Allowed, Remaining: r.Remaining,
		Wait: r.RetryAfter, Reset: r.ResetAfter, Reason: r.Reason, Shadow: r.Reason == "shadow",
	}
	// The reply does not name the period, but only a balance can be 0, never come back, or deny for good a cost within it.
	spent := r.Reason == "quota" && r.RetryAfter == client.Never && p.due <= r.Limit
	l.Lifetime = spent || r.Limit == 0 || (r.ResetAfter == client.Never && r.Reason != "blocked")
	if p.inline != nil && algorithm.WindowLimitOf(p.inline.Limit).Limit == r.Limit { // otherwise a share or an override decided, at another rate
		l.Describe(p.inline, time.Now().UnixNano())
		l.Leaky = false // the middleware waits, so its user has no delay to apply
	}
	if r.Reason == "error" { // it was not decided, so the header fields have nothing to tell of it
		l.Quota = 0
	}
	if p.running {
		l.Unit = policy.ConcurrentRequests
	}
	return l
}

// needsNextUnitLookup reports whether the time until the next unit is worth a second round trip. The reply has only the
// time until the whole limit is back, and a caller who is told r=0 sends nothing for that long.
func (p *limitCharge) needsNextUnitLookup(l *answer.Limit) bool {
	if p.inline != nil && (p.inline.Kind == algorithm.KindFixed || p.inline.Kind == algorithm.KindCalendar) {
		return false
	}
	return l.Remaining <= 0 && l.Next == 0 && l.Quota > 1 && l.Reset > time.Second && !l.Shadow && p.result.Lease == "" && !p.result.Local
}
