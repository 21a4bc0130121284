package diff

import (
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// lowersQuota reports whether p is a calendar quota that allows less than old did. Keys keep their counts, so such
// an edit can deny a customer until the period ends. If the period changes too, the quota is lower if it allows
// fewer units in one period, or fewer over time.
func lowersQuota(old, p *policy.Policy) bool {
	if p.Kind != limit.KindCalendar || old.Kind == limit.KindLeases {
		return false
	}
	was, now := scaledUnits(old), scaledUnits(p)
	oldPeriod, period := limit.PeriodOf(old.Limit), limit.PeriodOf(p.Limit)
	slower := old.Kind == limit.KindCalendar && period > oldPeriod && now/float64(period) < was/float64(oldPeriod)
	return now < was || slower
}

// scaledUnits returns the units that a policy allows in a period, in hundredths.
func scaledUnits(p *policy.Policy) float64 {
	return float64(limit.UnitsOf(p.Limit)) * float64(p.Scale)
}

// describeLockout says what a lowered calendar quota does to a key.
func describeLockout(p *policy.Policy) string {
	if p.IsLifetime() {
		return "a key that has used the lower quota is denied until it gets a grant"
	}
	return "a key that has used the lower quota is denied until its " + policy.Pace(p.Kind, p.Limit) + " ends"
}
