package share

import (
	"crypto/rand"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// carryOverUsage charges a key that this outage does not know yet with its part of what was used before. It also
// makes the lease id known that was granted before, so that its holder can renew it. What fails here fails in
// the decision that follows too, which reports it.
func (tx *Tx) carryOverUsage(key []byte, part policy.Policy, id []byte) {
	// Charging once is enough: the charge runs out here when the usage would have run out there, because a
	// part of the limit refills at a part of the rate.
	if _, known := tx.Inspect(key); !known {
		if i := tx.stateBeforeOutage(key); i.Kind == part.Kind && i.Used > 0 {
			tx.chargeInitialUsage(key, part, (i.Used+tx.parts-1)/tx.parts)
		}
	}
	if part.Kind == limit.KindLeases && len(id) > 0 {
		l, held := tx.preOutage.Lease(key, id)
		tx.preOutage.End()
		if held {
			_, _ = tx.Tx.Acquire(key, limit.LeaseLimit{Limit: limit.MaxUnits, TTL: view.Period(part.Limit)}, l.Cost, limit.Consume, id)
		}
	}
}

// stateBeforeOutage is what was known of a key before the outage.
func (tx *Tx) stateBeforeOutage(key []byte) (i engine.Info) {
	if tx.preOutage != nil {
		i, _ = tx.preOutage.Inspect(key)
		tx.preOutage.End()
	}
	return i
}

// chargeInitialUsage takes units from a key without a state, or as many as its limit holds if it cannot owe any.
func (tx *Tx) chargeInitialUsage(key []byte, part policy.Policy, units int64) {
	p := engine.NewPolicy(part)
	if p.Kind == limit.KindLeak || p.Kind == limit.KindLeases {
		_, _ = tx.Tx.Limit(&p, key, min(units, view.Units(p.Limit)), limit.Consume, []byte(rand.Text()))
	} else {
		_, _ = tx.Tx.Limit(&p, key, units, limit.Force, nil)
	}
}
