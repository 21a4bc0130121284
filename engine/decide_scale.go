package engine

import (
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// scaledBucketLimit returns the limit that the bucket which was found is to remember under p.
//
// SCALE lowers the rate. The capacity stays and is only admitted in part, so the bucket keeps its count when the scale
// changes. A bucket that is above that part keeps its faster rate until a request fits: at a tenth of the rate, the
// units that it took before would lock it out for nine times as long as it takes to fill.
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
