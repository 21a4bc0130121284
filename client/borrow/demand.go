package borrow

import (
	"math"
	"time"
)

// demandEstimator measures the demand for a key, to size its loan. It never decides, so it may use floats.
type demandEstimator struct {
	// Since the last measure.
	since            int64
	requests, tokens int64
	largest          int64 // cost
	early            bool  // the stock ran low, or a key without a loan got many requests

	rate          float64 // tokens per ns, smoothed
	cost          float64 // of an average request
	recentMaxCost int64   // the largest recent cost
	quiet         int     // measures in a row without a request
}

func (u *demandEstimator) recordRequest(cost int64) {
	u.requests++
	u.tokens = min(u.tokens+cost, maxTotal)
	u.largest = max(u.largest, cost)
}

// recordDeniedByOtherLimit notes a request that another limit has refused. It keeps the loan open but makes it no larger, or one tenant
// above its own limit would hold the tokens of a limit that all share.
func (u *demandEstimator) recordDeniedByOtherLimit(cost int64) {
	u.requests++
	u.largest = max(u.largest, cost)
}

// updateEstimate ends a period, in which the loan was to have had tokens.
func (u *demandEstimator) updateEstimate(now, horizon, loanSize int64) {
	elapsed, h := float64(max(now-u.since, 1)), float64(horizon)
	observed := float64(u.tokens) / elapsed
	u.rate += (observed - u.rate) * (1 - math.Exp(-elapsed/max(float64(250*time.Millisecond), 4*h)))
	if u.early && horizon > 0 && (loanSize == 0 || elapsed < h/2) {
		// A surge, or only a burst: the loan triples with each trip until it lasts.
		u.rate = max(u.rate, min(observed, 2*float64(max(loanSize, u.tokens))/h))
	}
	if u.requests > 0 {
		u.cost, u.recentMaxCost, u.quiet = float64(u.tokens)/float64(u.requests), u.largest, 0
	} else if elapsed >= h/2 {
		u.quiet++
	}
	u.since, u.requests, u.tokens, u.largest, u.early = now, 0, 0, 0, false
}

// isHot reports whether a loan saves commands, since it costs one in each horizon. The gap keeps it from flapping.
func (u *demandEstimator) isHot(horizon int64, open bool) bool {
	least := 3.0
	if open {
		least = 1.5
	}
	return u.quiet < 2 && u.recentMaxCost > 0 && u.rate*float64(horizon) >= least*u.cost
}

// targetLoanSize is the size of a loan from a bucket of that capacity: the demand of a horizon and a half. Small demand varies
// more, so it gets that of a second while the bucket hardly notices. One borrower takes a quarter at most, because
// others are refused while it holds tokens that it no longer needs.
func (u *demandEstimator) targetLoanSize(horizon, capacity int64) int64 {
	n := 1.5*u.rate*float64(horizon) + 2*float64(u.recentMaxCost)
	n = max(n, min(u.rate*float64(time.Second), float64(capacity/1000)))
	return max(1, int64(min(math.Ceil(n), float64(capacity/4))))
}

// refillThreshold is the stock that lasts for two round trips and one more request.
func (u *demandEstimator) refillThreshold(rtt int64) int64 {
	return int64(min(2*u.rate*float64(rtt), maxTotal)) + u.recentMaxCost
}
