package engine

import (
	"bytes"

	"github.com/stint-dev/stint/engine/limit"
)

// Nothing is stored about the tier of a key. But its counter has the limit of its last check, and that tells the tier
// to operators and invoices. So that it still does after a raise or a grant, those restate the limit of the counter.

// LastChecked is Holding under the tier of the key's last check, unless p is that of a tier itself. known is false if
// no tier explains the limit that the key remembers, as after an edit of the policy. The result then has that limit.
func (tx *Tx) LastChecked(p *Policy, key []byte) (by *Policy, known bool) {
	own := tx.Holding(p, key)
	if !p.HasTiers() || p.Tier != "" {
		return own, true
	}
	last, found := tx.lastLimit(p, key)
	if !found || sameLimit(own, last) {
		return own, true
	}
	s, _ := tx.applying(p, key, false)
	if s.Effect(p.Kind, p.Limit).Replaced {
		return own, true // the tier does not matter
	}
	granted := tx.grantedUnits(p, key, limit.Peek)
	s, _ = tx.applying(p, key, false)
	for in := range p.EachTier {
		held := *in
		applyStack(&held, &s)
		held.Limit.A = withGrants(held.Limit.A, granted)
		if sameLimit(&held, last) {
			return tx.Holding(in, key), true
		}
	}
	remembered := *own
	remembered.Limit.A = last.A
	if p.Ceiling > 0 {
		remembered.Limit = last
	}
	return &remembered, false
}

// sameLimit reports whether a stored limit has those numbers of p in which tiers differ.
func sameLimit(p *Policy, stored limit.Params) bool {
	if p.Kind <= limit.KindLeak {
		return p.Limit == stored || limit.BucketLimitOf(p.Limit).Slowed(int64(p.Scale)).Params() == stored
	}
	return p.Limit.A == stored.A
}

// lastLimit returns the limit of the key's counter, or else that of its history in the running period.
func (tx *Tx) lastLimit(p *Policy, key []byte) (l limit.Params, found bool) {
	if kind, stored := tx.StoredLimit(key); kind == p.Kind {
		return stored, true
	}
	if p.History == 0 {
		return l, false
	}
	period := tx.ledgerOf(key).Period
	return limit.Params{A: period.Limit}, tx.CalendarNow() < period.End
}

// tierToKeep returns the policy under the tier of the key's last check, or nil if that is unknown or p has no tiers.
func (tx *Tx) tierToKeep(p *Policy, key []byte) *Policy {
	if !p.HasTiers() || tx.preparing {
		return nil
	}
	s, _ := tx.applying(p, key, false)
	if s.Effect(p.Kind, p.Limit).Replaced {
		return nil
	}
	by, known := tx.LastChecked(p, key)
	if !known {
		return nil
	}
	return by
}

// keepTier gives a key the limit that it has under a tier of p after its overrides have changed. A whole limit is left
// to the next check, because it would hide the tier.
func (tx *Tx) keepTier(p *Policy, tier string, key []byte) {
	p, _ = p.InTier([]byte(tier))
	s, _ := tx.applying(p, key, false)
	if !s.Effect(p.Kind, p.Limit).Replaced {
		by := tx.Holding(p, key)
		tx.restateLimit(by, key, func(int64) int64 { return by.Limit.A })
	}
}

// restateLimit changes the limit that the counter and the history of a key remember, and leaves its usage. A bucket gets
// the whole limit of p. Without memory for that, it is left to the next check.
func (tx *Tx) restateLimit(p *Policy, key []byte, units func(was int64) int64) {
	tx.b.find(tx, key, true)
	switch v := &tx.v; {
	case v.Kind.Algorithm() != p.Kind:
	case p.Kind <= limit.KindLeak && v.Limit != p.Limit:
		var q request
		tx.requestUnder(&q, p, 0, limit.Force, nil)
		q.CostFollows = true
		_ = tx.charge(key, &q)
	case p.Kind > limit.KindLeak && units(v.Limit.A) != v.Limit.A:
		v.Limit.A = units(v.Limit.A)
		_ = tx.b.put(tx, key)
	}
	if p.History == 0 {
		return
	}
	h := tx.ledgerOf(key).Head
	if next := units(h.Period.Limit); tx.CalendarNow() < h.Period.End && next != h.Period.Limit {
		h.Period.Limit = next
		tx.putLedger(key, &h)
	}
}

// countsUnderTiers reports whether a counter belongs to a policy with tiers.
func (tx *Tx) countsUnderTiers(key []byte) bool {
	name, _, _ := bytes.Cut(key, []byte(":"))
	p := tx.Policy(name)
	return p != nil && p.HasTiers()
}
