package loans

import "github.com/stint-dev/stint/engine/limit"

const (
	minHorizonMs = 20
	maxHorizonMs = 1000

	// minCapacity is the smallest bucket capacity that lends tokens by default. In a smaller bucket, a few loans
	// would tie up most of the burst.
	minCapacity = 100

	// tokensPerRenewal is how many tokens should refill per loan renewal. The aim is to keep renewals under 4% of
	// the limit's rate.
	tokensPerRenewal = 25
)

// HorizonMs returns the interval at which borrowers must report, or 0 if lending is not worthwhile. admit is the
// bucket's effective capacity. A shorter horizon leaves fewer tokens idle in loans, and a longer one saves
// commands. configured is the policy's horizon in ns, or 0 for automatic.
func (w *View) HorizonMs(admit, configured int64) int64 {
	fill := limit.BucketLimit{Capacity: admit, Rate: w.limit.Rate}.FillNs() / 1_000_000
	if configured > 0 { // cap the horizon, because a bucket that fills up between two reports wastes refill
		return min(configured/1_000_000, max(fill/2, 1))
	}
	if admit < minCapacity || fill < 4*minHorizonMs { // lent tokens do not refill, so loans would reduce the effective rate
		return 0
	}
	h := min(fill/10, maxHorizonMs)
	if w.lent > admit/4 {
		h = h * (admit / 4) / w.lent
	}
	others := int64(len(w.live))
	if len(w.id) > 0 && !w.fresh {
		others--
	}
	crowded := min(fill*tokensPerRenewal*others/admit, fill/4)
	return min(max(h, crowded, minHorizonMs), maxHorizonMs)
}
