package share

import (
	"crypto/rand"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// carryOverUsage charges this process's share of a key's pre-outage usage, unless the key already has local state.
// It also copies the lease with the given id, if one was granted before the outage, so that its holder can renew
// it. Errors are ignored, because the decision that follows hits and reports the same error.
func (tx *Tx) carryOverUsage(key []byte, part policy.Policy, id []byte) {
	// Charging once is enough. Usage and refill rate are divided by the same number, so the local charge expires
	// when the original usage would have.
	if _, known := tx.Inspect(key); !known {
		i := tx.stateBeforeOutage(key)
		related := i.Kind == part.Kind || limit.AreLogAndSliding(i.Kind, part.Kind)
		if related && i.Used > 0 {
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

// stateBeforeOutage returns the key's last known state, or the zero Info if it is unknown.
func (tx *Tx) stateBeforeOutage(key []byte) (i engine.Info) {
	if tx.preOutage != nil {
		i, _ = tx.preOutage.Inspect(key)
		tx.preOutage.End()
	}
	return i
}

// chargeInitialUsage charges units to a key that has no local state. Leaky buckets and leases cannot go into debt,
// so their charge is capped at the limit.
func (tx *Tx) chargeInitialUsage(key []byte, part policy.Policy, units int64) {
	p := engine.NewPolicy(part)
	if p.Kind == limit.KindLeak || p.Kind == limit.KindLeases {
		_, _ = tx.Tx.Limit(&p, key, min(units, view.Units(p.Limit)), limit.Consume, []byte(rand.Text()))
	} else {
		_, _ = tx.Tx.Limit(&p, key, units, limit.Force, nil)
	}
}
