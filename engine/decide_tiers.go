package engine

import (
	"bytes"

	"github.com/stint-dev/stint/engine/internal/view"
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
	last, found := tx.lastCheckedLimit(p, key)
	if !found || sameLimit(own, last) {
		return own, true
	}
	s, _ := tx.effectiveOverrides(p, key, false)
	if s.Effect(p.Kind, p.Limit).Replaced {
		return own, true // the tier does not matter
	}
	granted := tx.grantedUnits(own, p, key)
	s, _ = tx.effectiveOverrides(p, key, false)
	for in := range p.EachTier {
		effective := *in
		applyOverrides(&effective, &s)
		addGrants(&effective.Limit, granted)
		if sameLimit(&effective, last) {
			return tx.Holding(in, key), true
		}
	}
	remembered := *own
	view.SetUnits(&remembered.Limit, view.Units(last))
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
	return view.Units(p.Limit) == view.Units(stored)
}

// lastCheckedLimit returns the limit of the key's counter, or else that of its history in the running period.
func (tx *Tx) lastCheckedLimit(p *Policy, key []byte) (l limit.Params, found bool) {
	var k quota
	k.findWithSavedCount(tx, key)
	if tx.v.Kind.Algorithm() == p.Kind {
		return tx.v.Limit, true
	}
	if !tx.recordsHistory(p) {
		return l, false
	}
	by := tx.Holding(p, key)
	history := tx.readHistory(key)
	applyUndoToHistory(tx, by, &history)
	period := history.Period
	offset := GrantsOf(tx, p).loadQuota(key).periodLimitOffset(&period)
	view.SetUnits(&l, max(period.Limit-offset, 0))
	return l, tx.CalendarNow() < period.End
}

// lastCheckedTier returns p under the tier of the key's last check, or nil if that is unknown. hidden says that an override has
// replaced the limit, so that the tier does not matter and p is returned.
func (tx *Tx) lastCheckedTier(p *Policy, key []byte) (in *Policy, replaced bool) {
	if !p.HasTiers() {
		return p, false
	}
	s, _ := tx.effectiveOverrides(p, key, false)
	if s.Effect(p.Kind, p.Limit).Replaced {
		return p, true
	}
	by, known := tx.LastChecked(p, key)
	if !known {
		return nil, false
	}
	in, _ = p.InTier([]byte(by.Tier))
	return in, false
}

// tierBeforeOverrideEdit is lastTier before a change of the overrides, or nil if reapplyTierLimit has nothing to do.
func (tx *Tx) tierBeforeOverrideEdit(p *Policy, key []byte) *Policy {
	if !p.HasTiers() || tx.preparing {
		return nil
	}
	in, replaced := tx.lastCheckedTier(p, key)
	if replaced {
		return nil
	}
	return in
}

// reapplyTierLimit gives a counter the limit that it has under a tier of p after its overrides have changed. A whole limit is left
// to the next check, because it would hide the tier.
func (tx *Tx) reapplyTierLimit(p *Policy, tier string, key []byte) {
	p, _ = p.InTier([]byte(tier))
	s, _ := tx.effectiveOverrides(p, key, false)
	if !s.Effect(p.Kind, p.Limit).Replaced {
		tx.setCounterLimit(tx.Holding(p, key), key)
	}
}

// setCounterLimit makes a counter remember the limit of p, and leaves its usage. Without memory for that, it is left to
// the next check.
func (tx *Tx) setCounterLimit(p *Policy, key []byte) {
	var k quota
	k.loadByKey(tx, key)
	tx.b.find(tx, key, true)
	switch v := &tx.v; {
	case v.Kind.Algorithm() != p.Kind, sameLimit(p, v.Limit):
	case p.Kind <= limit.KindLeak:
		var q request
		tx.initRequest(&q, p, 0, limit.Force, nil)
		q.CostFollows = true
		tx.keepRateForLongDebt(&q)
		_ = tx.chargeCounter(key, &q)
	case p.Kind == limit.KindCalendar && supportsOverage(tx):
		k.setCounterLimit(view.Units(p.Limit))
	case view.Units(p.Limit) > 0 || isLifetime(v): // older releases read a limit of 0 in no other counter
		view.SetUnits(&v.Limit, view.Units(p.Limit))
		_ = tx.b.put(tx, key)
	}
}

// keepRateForLongDebt leaves the bucket that was found its rate, if that of the request's tier would not refill its used
// tokens within limit.MaxFill. A bucket cannot remember those, so they would come back under the faster tier. The request is
// denied under either rate.
func (tx *Tx) keepRateForLongDebt(q *request) {
	v := &tx.v
	if q.Ceiling == 0 || v.Kind.Algorithm() != q.Kind {
		return
	}
	is := v.Look(tx.now)
	debt := limit.BucketLimitOf(q.Limit)
	debt.Capacity = min(is.Limit-is.Remaining, q.Ceiling)
	if debt.Check() == limit.ErrFill {
		view.SetRate(&q.Limit, view.Rate(v.Limit))
	}
}

// hasTieredPolicy reports whether a counter belongs to a policy with tiers.
func (tx *Tx) hasTieredPolicy(key []byte) bool {
	name, _, _ := bytes.Cut(key, []byte(":"))
	p := tx.Policy(name)
	return p != nil && p.HasTiers()
}
