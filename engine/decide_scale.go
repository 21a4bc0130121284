package engine

import (
	"cmp"

	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// scaledBucketLimit returns the limit to store with the bucket in tx.v, after applying p's SCALE percentage.
//
// SCALE lowers the refill rate. The stored capacity is unchanged, and only the scaled part of it may be used, so
// the bucket keeps its count when the scale changes. A bucket that has used more than the scaled capacity keeps its
// faster rate until a request fits. Otherwise, at a scale of 10%, earlier usage could lock the key out for nine
// times the normal refill time.
func (tx *Tx) scaledBucketLimit(p *Policy, cost int64, m limit.Mode) limit.Params {
	if p.Scale == 100 {
		return p.Limit
	}
	scaled, v := limit.BucketLimitOf(p.Limit).Slowed(int64(p.Scale)), &tx.v
	if m == limit.AtMost {
		cost = min(cost, 1)
	}
	stored := limit.BucketLimitOf(v.Limit)
	if m != limit.Force && v.Kind.Algorithm() == p.Kind && stored.Capacity == view.Units(p.Limit) && stored.FillNs() < scaled.FillNs() {
		if used := stored.Capacity - v.Look(tx.now).Remaining; used+cost > p.Admits() {
			if stored.FillNs() < p.Window(tx.now) { // the policy's own rate was lowered too
				return p.Limit
			}
			return v.Limit
		}
	}
	return scaled.Params()
}

// scaledMaxWait returns the MaxWait with which to decide a request under the limit l from scaledBucketLimit.
//
// A leaky bucket that still drains at its faster rate denies the request anyway, so MaxWait only sets the wait. The
// retry will be delayed at the scaled rate, so the queue must first shrink to SCALE percent of maxWait.
func scaledMaxWait(p *Policy, l limit.Params, maxWait int64) int64 {
	if p.Scale == 100 || p.Kind != limit.KindLeak || l == limit.BucketLimitOf(p.Limit).Slowed(int64(p.Scale)).Params() {
		return maxWait
	}
	return cmp.Or(maxWait/100*int64(p.Scale), limit.NoWait)
}
