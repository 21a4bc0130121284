package loans

import "github.com/stint-dev/stint/engine/limit"

const (
	minHorizonMs = 20
	maxHorizonMs = 1000

	// minCapacity is the lowest limit that lends. Below it, a few loans would hold most of the burst.
	minCapacity = 100

	// tokensPerRenewal is how many tokens should refill for each renewal, so that they stay under 4 % of the rate.
	tokensPerRenewal = 25
)

// HorizonMs is how often the borrowers of a bucket with a capacity of admit are to report, or 0 if it is not worth
// lending. A shorter horizon leaves fewer tokens idle in loans, and a longer one saves commands. chosen is the horizon
// of the policy, ns, or 0.
func (w *View) HorizonMs(admit, configured int64) int64 {
	fill := limit.BucketLimit{Capacity: admit, Rate: w.limit.Rate}.FillNs() / 1_000_000
	if configured > 0 { // a bucket that fills between two reports would lose its rate
		return min(configured/1_000_000, max(fill/2, 1))
	}
	if admit < minCapacity || fill < 4*minHorizonMs { // loans do not refill, so they would hold down the rate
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
