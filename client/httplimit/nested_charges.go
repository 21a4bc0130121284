package httplimit

import (
	"net/http"
	"slices"
	"time"

	"github.com/stint-dev/stint/client/internal/admit"
)

// sharesCharge reports whether two charges are for the same counter and come from nested layers, so that the
// request pays only once. Layers that run sequentially or concurrently each run a handler, and are charged
// separately.
func (p *limitCharge) sharesCharge(other *limitCharge) bool {
	return p.sharesCounter(other) && (p.layer.isWithin(other.layer) || other.layer.isWithin(p.layer))
}

func (p *limitCharge) sharesCounter(other *limitCharge) bool {
	return p.id == other.id && p.base == other.base && p.owner.client == other.owner.client
}

// deductEarlierCharges reduces each charge by the units that earlier layers have charged, and marks the charges
// that need no new check.
func (v *layerContext) deductEarlierCharges(charges []limitCharge) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for i := range charges {
		p := &charges[i]
		p.due = p.cost
		for e := v.latest; e != nil && p.cost >= 0; e = e.earlier { // leave a negative cost unchanged, so that the check rejects it
			if !p.sharesCharge(e) || e.withdrawn {
				continue
			}
			p.due = min(p.due, max(p.cost-e.cost, 0))
			// Reuse a decision only for the same tier and address: another tier has a different limit, and another
			// address may be blocked.
			if p.covered == nil && e.tiered == p.tiered && e.address == p.address {
				p.covered = e.shown
			}
		}
		if p.due > 0 {
			p.covered = nil
		}
	}
}

// recordCharges records the charges of a layer that has allowed the request, for later layers to deduct. It skips
// charges that failed open or ended in an error.
func (v *layerContext) recordCharges(charges []limitCharge) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for i := range charges {
		p := &charges[i]
		undecided := p.result.Reason == "open" || p.result.Reason == "error" || p.result.Reason == admit.ReasonUnknownPolicy
		if p.covered != nil || (p.result.Allowed && !undecided) {
			p.paid, p.earlier, v.latest = p.due, v.latest, p
		}
	}
}

// refund is a number of units to give back from one charge.
type refund struct {
	of    *limitCharge
	units int64
}

// withdrawCharge marks p as withdrawn, and returns the refunds that are now due. If nested layers share a counter,
// the highest cost that is not withdrawn stays charged, and only the excess is refunded. Leases are skipped,
// because they are released instead.
func (v *layerContext) withdrawCharge(p *limitCharge) (refunds []refund) {
	v.mu.Lock()
	defer v.mu.Unlock()
	p.withdrawn = true
	for e := v.latest; e != nil; e = e.earlier {
		if !e.withdrawn || !p.sharesCharge(e) || e.result.Lease != "" {
			continue
		}
		credit := e.cost - e.due // the part of e's cost that earlier layers paid
		kept := max(v.maxActiveCost(e)-credit, 0)
		if e.paid > kept {
			refunds = append(refunds, refund{e, e.paid - kept})
			e.paid = kept
		}
	}
	return refunds
}

// maxActiveCost returns the highest cost among the charges that are shared with p and not withdrawn. The caller
// holds mu.
func (v *layerContext) maxActiveCost(p *limitCharge) (cost int64) {
	for e := v.latest; e != nil; e = e.earlier {
		if !e.withdrawn && p.sharesCharge(e) {
			cost = max(cost, e.cost)
		}
	}
	return cost
}

// endLease records that p's lease is released, so that a later layer acquires its own lease.
func (v *layerContext) endLease(p *limitCharge) {
	v.mu.Lock()
	defer v.mu.Unlock()
	p.withdrawn, p.paid = true, 0
}

// listLimitsOfAllLayers sets the fields RateLimit and RateLimit-Policy to the limits of the earlier layers, followed by
// this layer's charges, own. A counter that was checked again has only its latest item. In the first layer, the fields
// stay as they are.
func (v *layerContext) listLimitsOfAllLayers(h http.Header, own []limitCharge) {
	all := v.earlierCharges()
	if len(all) == 0 {
		return
	}
	for i := range own {
		all = append(all, &own[i])
	}
	h.Del(stateFieldKey)
	h.Del(policyFieldKey)
	ofLayer := Decision{Allowed: true}
	for i, p := range all {
		isOutdated := slices.ContainsFunc(all[i+1:], func(later *limitCharge) bool { return later.listed && later.sharesCounter(p) })
		if p.listed && !isOutdated {
			ofLayer.Limits = append(ofLayer.Limits, *p.shown)
		}
		if i+1 == len(all) || all[i+1].layer != p.layer {
			RateLimit.Each(&ofLayer, time.Time{}, func(name, items string) { appendToList(h, name, items) })
			ofLayer.Limits = ofLayer.Limits[:0]
		}
	}
}

// earlierCharges returns the allowed charges of the request's other layers, the oldest first.
func (v *layerContext) earlierCharges() (charges []*limitCharge) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for e := v.latest; e != nil; e = e.earlier {
		if e.layer != v {
			charges = append(charges, e)
		}
	}
	slices.Reverse(charges)
	return charges
}

func appendToList(h http.Header, name, items string) {
	if earlier := h.Get(name); earlier != "" {
		items = earlier + ", " + items
	}
	h.Set(name, items)
}
