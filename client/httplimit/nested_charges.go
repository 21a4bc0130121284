package httplimit

import (
	"slices"

	"github.com/stint-dev/stint/server/answer"
)

// sharesCharge reports whether two parts of a request have one counter, and the layer of one encloses the other's. Layers
// that run one after the other, or side by side, each stand for a run of a handler.
func (p *limitCharge) sharesCharge(other *limitCharge) bool {
	sameCounter := p.id == other.id && p.base == other.base && p.owner.client == other.owner.client
	return sameCounter && (p.layer.isWithin(other.layer) || other.layer.isWithin(p.layer))
}

// deductEarlierCharges sets what is left to charge for each part after the earlier layers, and whether that needs a check. Those are
// the enclosing layers, except for a preflight that is charged afterwards, from the inside out.
func (v *layerContext) deductEarlierCharges(charges []limitCharge) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for i := range charges {
		p := &charges[i]
		p.due = p.cost
		for e := v.latest; e != nil && p.cost >= 0; e = e.earlier { // a negative cost is to get its error
			if !p.sharesCharge(e) || e.withdrawn {
				continue
			}
			p.due = min(p.due, max(p.cost-e.cost, 0))
			// Another tier has another limit, and another address may be blocked.
			if p.covered == nil && e.policy == p.policy && e.address == p.address {
				p.covered = e.shown
			}
		}
		if p.due > 0 {
			p.covered = nil
		}
	}
}

// recordCharges notes the parts of a layer that has allowed the request, except those for which there was no decision.
func (v *layerContext) recordCharges(charges []limitCharge) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for i := range charges {
		p := &charges[i]
		if p.covered != nil || (p.result.Allowed && p.result.Reason != "open" && p.result.Reason != "error") {
			p.paid, p.earlier, v.latest = p.due, v.latest, p
		}
	}
}

// refund is a number of units to give back of what a part was charged.
type refund struct {
	of    *limitCharge
	units int64
}

// withdrawCharge ends the claim of a part, and returns what was charged for withdrawn parts beyond the highest cost that their
// other layers still claim. A lease is released instead.
func (v *layerContext) withdrawCharge(p *limitCharge) (refunds []refund) {
	v.mu.Lock()
	defer v.mu.Unlock()
	p.withdrawn = true
	for e := v.latest; e != nil; e = e.earlier {
		if !e.withdrawn || !p.sharesCharge(e) || e.result.Lease != "" {
			continue
		}
		credit := e.cost - e.due // other layers have paid for the units up to this one
		kept := max(v.maxActiveCost(e)-credit, 0)
		if e.paid > kept {
			refunds = append(refunds, refund{e, e.paid - kept})
			e.paid = kept
		}
	}
	return refunds
}

// maxActiveCost returns the highest cost of the parts that share p's charge and are not withdrawn. The caller holds mu.
func (v *layerContext) maxActiveCost(p *limitCharge) (cost int64) {
	for e := v.latest; e != nil; e = e.earlier {
		if !e.withdrawn && p.sharesCharge(e) {
			cost = max(cost, e.cost)
		}
	}
	return cost
}

// endLease notes that a part's lease is released, so that a layer which comes after it takes its own.
func (v *layerContext) endLease(p *limitCharge) {
	v.mu.Lock()
	defer v.mu.Unlock()
	p.withdrawn, p.paid = true, 0
}

// withEarlierLimits returns d with the limits of earlier layers, because a layer replaces their header fields. It leaves
// out those that a later layer has checked again, and those whose layer does not show these fields.
func (v *layerContext) withEarlierLimits(d Decision, charges []limitCharge, fields answer.Fields) Decision {
	v.mu.Lock()
	defer v.mu.Unlock()
	for e := v.latest; e != nil; e = e.earlier {
		hidden := fields&^RetryAfterMs&^e.owner.fields != 0
		replaced := slices.ContainsFunc(charges, func(p limitCharge) bool { return p.base == e.base })
		for later := v.latest; later != e && !replaced; later = later.earlier {
			replaced = later.base == e.base && (later.owner != e.owner || later.id == e.id)
		}
		if !hidden && !replaced {
			d.Limits = slices.Insert(slices.Clip(d.Limits), 0, *e.shown)
		}
	}
	return d
}
