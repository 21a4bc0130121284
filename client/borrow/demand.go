package borrow

import (
	"math"
	"time"
)

// demandEstimator measures the demand for a key, to size its loan. It never decides a request, so it may use
// floats.
type demandEstimator struct {
	// These fields cover the interval since the last updateEstimate.
	since            int64
	requests, tokens int64
	largest          int64 // the largest cost of a request
	early            bool  // the interval ended early: tokens ran low, or a key without a loan got many requests

	rate          float64 // tokens per ns, smoothed
	cost          float64 // average cost of a request
	recentMaxCost int64   // the largest cost in the last interval that had requests
	quiet         int     // consecutive intervals without a request
}

func (u *demandEstimator) recordRequest(cost int64) {
	u.requests++
	u.tokens = min(u.tokens+cost, maxTotal)
	u.largest = max(u.largest, cost)
}

// recordDeniedByOtherLimit records a request that another limit has denied. It counts the request but not its
// tokens, which keeps the loan open without enlarging it. Otherwise one tenant above its own limit would tie up the
// tokens of a limit that all tenants share.
func (u *demandEstimator) recordDeniedByOtherLimit(cost int64) {
	u.requests++
	u.largest = max(u.largest, cost)
}

// updateEstimate folds the current interval into the smoothed rate, and starts a new interval. loanSize is the
// loan's target size so far.
func (u *demandEstimator) updateEstimate(now, horizon, loanSize int64) {
	elapsed, h := float64(max(now-u.since, 1)), float64(horizon)
	observed := float64(u.tokens) / elapsed
	weight := 1 - math.Exp(-elapsed/max(float64(250*time.Millisecond), 4*h))
	u.rate += float64((observed - u.rate) * weight) // the conversion prevents a fused multiply-add
	if u.early && horizon > 0 && (loanSize == 0 || elapsed < h/2) {
		// The higher demand may be a lasting surge or only a burst, so grow in steps: the loan triples with each
		// renewal until it is large enough.
		u.rate = max(u.rate, min(observed, 2*float64(max(loanSize, u.tokens))/h))
	}
	if u.requests > 0 {
		u.cost, u.recentMaxCost, u.quiet = float64(u.tokens)/float64(u.requests), u.largest, 0
	} else if elapsed >= h/2 {
		u.quiet++
	}
	u.since, u.requests, u.tokens, u.largest, u.early = now, 0, 0, 0, false
}

// isHot reports whether the key gets enough requests for a loan to save commands. A loan costs one command per
// horizon (the renewal interval). The threshold is lower for an open loan, to prevent flapping.
func (u *demandEstimator) isHot(horizon int64, open bool) bool {
	minRequests := 3.0
	if open {
		minRequests = 1.5
	}
	return u.quiet < 2 && u.recentMaxCost > 0 && u.rate*float64(horizon) >= minRequests*u.cost
}

// targetLoanSize returns how many tokens to borrow from a bucket of the given capacity. The base size is the demand
// of 1.5 horizons (renewal intervals), plus twice the largest recent cost.
//
// Low demand varies more, so a small loan is raised to one second of demand, up to 0.1% of the capacity. The size
// is capped at a quarter of the capacity, because tokens that sit unused in a loan cause denials in other
// processes.
func (u *demandEstimator) targetLoanSize(horizon, capacity int64) int64 {
	n := float64(1.5*u.rate*float64(horizon)) + float64(2*u.recentMaxCost) // converted to prevent a fused multiply-add
	n = max(n, min(u.rate*float64(time.Second), float64(capacity/1000)))
	return max(1, int64(min(math.Ceil(n), float64(capacity/4))))
}

// refillThreshold returns the number of tokens needed for two round trips and one more request.
func (u *demandEstimator) refillThreshold(rtt int64) int64 {
	return int64(min(2*u.rate*float64(rtt), maxTotal)) + u.recentMaxCost
}
