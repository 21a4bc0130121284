package engine

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// The overrides of a key are one record under its name, in a database that clients cannot select. So they expire, are
// saved and are replicated like any other key. The same name also means the same stripe, so a decision that looks for
// them has already locked it. A single override is a Redis string, which older releases can read; several, or a raise,
// are a layers.Record.
//
// Each record has the mark of its policy. Deleting the policy removes the mark, which ends all its
// overrides at that instant. Their memory is freed later.

// Override is an exception for one key of a policy.
type Override = policy.Override

// Override returns the override of a key of p that covers its others, and whether there is one.
func (tx *Tx) Override(p *Policy, key []byte) (Override, bool) {
	s := tx.copyOverrides(p, key, false)
	if s.Empty() {
		return Override{}, false
	}
	return s.Top(), true
}

// Overrides returns the keys that have an exception and begin with prefix, sorted. It walks over the exceptions of
// all policies.
func (tx *Tx) Overrides(prefix []byte) (keys [][]byte) {
	return tx.OverridesFunc(func(key []byte) bool { return bytes.HasPrefix(key, prefix) })
}

// OverridesFunc is Overrides for the keys that match, which must not keep its argument or use tx. Only those
// keys are allocated and sorted. Outside a transaction, no stripe is locked while match runs.
func (tx *Tx) OverridesFunc(match func(key []byte) bool) (keys [][]byte) {
	return tx.matchingKeys(codec.Overrides, match)
}

// ScanOverrides is Scan for the keys that have an override.
func (tx *Tx) ScanOverrides(cursor uint64, count int, f func(key []byte)) (next uint64) {
	defer tx.Select(tx.db)
	tx.Select(codec.Overrides)
	return tx.Scan(cursor, count, func(key []byte, _ string) { f(key) })
}

// copyOverrides returns a copy of the overrides of a key, with their notes. decide is that of find.
func (tx *Tx) copyOverrides(p *Policy, key []byte, decide bool) layers.Stack {
	s, note := tx.findOverrides(p, key, decide)
	s.Layers = slices.Clone(s.Layers)
	if len(s.Layers) == 1 && note != nil {
		s.Layers[0].Note = string(note)
	}
	return s
}

// findOverrides is copyOverrides without allocating, so its results are valid until the next call. A single override has its
// note apart.
func (tx *Tx) findOverrides(p *Policy, key []byte, decide bool) (s layers.Stack, note []byte) {
	if p.Overrides == 0 {
		return s, nil
	}
	db := tx.db
	tx.Select(codec.Overrides)
	tx.b.find(tx, key, decide)
	tx.Select(db)
	tx.reusePrefetchedKey() // for the decision
	if tx.v.Object == nil {
		return s, nil
	}
	buf := tx.scratch()
	switch record := tx.v.Object.(type) {
	case *layers.Record:
		if record.Mark != p.Overrides {
			return s, nil
		}
		s = record.Stack
		s.Layers = append(buf.found[:0], s.Layers...)
	case *data.Object:
		if record.Type() != data.String {
			return s, nil
		}
		record.Open(&buf.value)
		var ok bool
		note, ok = s.Decode(buf.value.Text(), tx.v.Expiry(), &p.Policy, buf.found)
		if !ok {
			return s, nil
		}
	}
	buf.found = s.Layers
	s.Prune(&p.Policy, tx.now)
	return s, note
}

// Holding returns the policy that applies to a key of p: with the limit and the billing day of its overrides, and with
// its grants. Of a key that is blocked or exempt, that is the limit beneath.
func (tx *Tx) Holding(p *Policy, key []byte) *Policy {
	if p.Usual == nil {
		return p
	}
	addressUntil := tx.addressBlockedUntil(p, key, false)
	s, under := tx.effectiveOverrides(p, key, false)
	by := *p.Usual
	decides := addressUntil > tx.now || (under != nil && s.Top().Rule.Decides())
	if decides {
		by = *p // a decision under it must still find the override
	}
	applyOverrides(&by, &s)
	addGrants(&by.Limit, tx.grantedUnits(&by, p, key))
	unchanged := by.Limit == p.Limit && by.Day == p.Day && by.Zone == p.Zone
	if unchanged && (under == nil || decides) {
		return p
	}
	return new(by)
}

// applyOverrides gives p the limit, the time zone and the billing day that a key has under a stack, apart from its blocks.
func applyOverrides(p *Policy, s *layers.Stack) (exempt bool) {
	e := s.Effect(p.Kind, p.Limit)
	if p.Ceiling > 0 {
		anyRate := limit.Rate{Count: limit.MaxUnits, Period: 1} // only the capacity matters, and a slow rate would bound that
		highest := s.Effect(p.Kind, limit.BucketLimit{Capacity: p.Ceiling, Rate: anyRate}.Params())
		p.Ceiling = max(p.Ceiling, view.Units(highest.Limit))
	}
	p.Limit, p.Zone, p.Day = e.Limit, cmp.Or(e.Zone, p.Zone), cmp.Or(s.Day, p.Day)
	return e.Exempt
}

// resolveOverride answers a request if an override of its key decides it; then decided is true. Otherwise it
// returns the policy to use, which is valid until the next call.
func (tx *Tx) resolveOverride(d *Decision, p *Policy, key []byte, cost int64, m limit.Mode) (by *Policy, decided bool) {
	var addressUntil int64
	if p.UnlessBlocked.IsValid() && m != limit.Force {
		addressUntil = tx.addressBlockedUntil(p, key, true)
	}
	s, under := tx.effectiveOverrides(p, key, true)
	if addressUntil > tx.now && s.BlockedUntil() == 0 {
		tx.denyBlockedAddress(d, p, key, &s, addressUntil)
		return p, true
	}
	if under == nil {
		return p.Usual, false
	}
	until := s.BlockedUntil()
	if until > 0 && m != limit.Force { // a forced cost has already occurred
		*d = blockDecision(until, p.Admits(), tx.now)
		return p, true
	}
	by = &tx.scratch().policy
	*by = *p.Usual
	exempt := applyOverrides(by, &s)
	if !exempt || until > 0 {
		return by, false
	}
	d.Result, d.Reason = limit.Result{Allowed: 1, Limit: p.Admits(), Remaining: p.Admits()}, ReasonExempt
	if m == limit.AtMost {
		d.Allowed = cost
	}
	return p, true
}

// blockDecision is the decision at now under a block that ends at until, both in unix ns.
func blockDecision(until, capacity, now int64) Decision {
	waitMs := int64(-1)
	if until < Forever {
		waitMs = ceilMillis(until - now)
	}
	return Decision{Result: limit.Result{Limit: capacity, WaitMs: waitMs, ResetMs: waitMs}, Reason: ReasonBlocked}
}

// countOverrideDecision counts a decision by an override on the last key that was found, and finishes it.
func (tx *Tx) countOverrideDecision(p *Policy, key []byte, d *Decision, cost int64, m limit.Mode) {
	if denies := d.Reason.Refuses(); limit.Counts(cost, m, denies) {
		tx.b.countDecision(tx, key, !denies)
	}
	tx.finishDecision(p, key, d, cost, m)
}
