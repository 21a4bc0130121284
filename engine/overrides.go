package engine

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/slot"
)

// An override is stored as a Redis string, under the name of its key, in a database that clients cannot
// select. So it expires, is saved and is replicated like any other key. The same name also means the same
// shard, so a decision that looks for an override has already locked it.
//
// Each override has the mark of its policy. Deleting the policy removes the mark, which ends all its
// overrides at that instant. Their memory is freed later.

// Override is an exception for one key of a policy.
type Override = policy.Override

// SetOverride sets the exception for a key of p, which must have a name. Errors: ErrOOM, ErrKey, ErrLevel,
// ErrCatalog. After an error nothing has changed.
//
// If o has no billing day, the key keeps the one that it has, with the time zone of that. If o has nothing but a day,
// the key keeps its limit, exemption or block: see Override.After.
func (tx *Tx) SetOverride(p *Policy, key []byte, o Override) error {
	if err := tx.canRead(limit.KindData); err != nil {
		return err
	}
	var old Override
	if p.HasDays() || o.Day != 0 {
		old, _ = tx.Override(p, key)
	}
	return tx.replaceOverride(p, key, old, o.After(old))
}

// replaceOverride stores o as it is. old matters for its billing day only.
func (tx *Tx) replaceOverride(p *Policy, key []byte, old, o Override) error {
	if !tx.hasCatalog() && (p.Overrides == 0 || (o.Day != 0 && !p.HasDays())) {
		return ErrCatalog
	}
	expiry := o.Until
	if o.Day != 0 {
		if err := tx.markDays(p); err != nil {
			return err
		}
		expiry = Forever
	}
	mark := p.Overrides
	if mark == 0 {
		tx.editPolicies(func(s *policy.Set) bool { mark = s.Mark(p.Name, tx.now); return mark > 0 })
	}
	if mark == 0 {
		return nil // the policy was deleted meanwhile, and the override would be too
	}
	switch {
	case tx.preparing:
		return nil
	case tx.owns != nil && !InCatalog(codec.Overrides, key) && !tx.owns.Slots.Has(slot.Of(key)):
		return ErrCatalog // it was routed under a name that a new policy has taken since
	}
	db := tx.db
	tx.Select(codec.Overrides)
	err := tx.Set(key, o.Append(nil, mark), expiry)
	tx.Select(db)
	if err == nil && o.Day != 0 && (o.Day != old.Day || o.Zone != old.Zone) {
		tx.moveMonth(p, key, old.Day, &o)
	}
	return err
}

// DeleteOverride ends the exception for a key of p, with its billing day, and reports whether there was one.
func (tx *Tx) DeleteOverride(p *Policy, key []byte) bool {
	old, _, ok := tx.findOverride(p, key, true)
	if !ok && !tx.foundDormant(p) {
		return false
	}
	db := tx.db
	tx.Select(codec.Overrides)
	tx.b.find(tx, key, true)
	tx.b.remove(tx, key)
	tx.Select(db)
	if old.Day != 0 {
		tx.moveMonth(p, key, old.Day, &Override{})
	}
	return true
}

// foundDormant reports whether findOverride has found an override of p with a limit of another algorithm. It would
// apply again if that algorithm came back.
func (tx *Tx) foundDormant(p *Policy) bool {
	d, ok := tx.v.Object.(*data.Object)
	if p.Overrides == 0 || !ok || d.Type() != data.String {
		return false
	}
	v := &tx.scratch().value
	d.Open(v)
	return p.Owns(v.Text())
}

// EndOverride ends the limit, exemption or block of a key of p, and reports whether there was one. A billing day
// stays. Errors are those of SetOverride.
func (tx *Tx) EndOverride(p *Policy, key []byte) (bool, error) {
	old, _, ok := tx.findOverride(p, key, true)
	switch {
	case !ok || old.Rule == policy.SameLimit:
		return false, nil
	case old.Day == 0:
		return tx.DeleteOverride(p, key), nil
	}
	err := tx.replaceOverride(p, key, old, old.OnlyDay())
	return err == nil, err
}

// Override returns the exception for a key of p, and whether there is one.
func (tx *Tx) Override(p *Policy, key []byte) (Override, bool) {
	o, note, ok := tx.findOverride(p, key, false)
	o.Note = string(note)
	return o, ok
}

// Overrides returns the keys that have an exception and begin with prefix, sorted. It walks over the exceptions of
// all policies.
func (tx *Tx) Overrides(prefix []byte) (keys [][]byte) {
	return tx.OverridesFunc(func(key []byte) bool { return bytes.HasPrefix(key, prefix) })
}

// OverridesFunc is Overrides for the keys that match, which must not keep its argument or use tx. Only those
// keys are allocated and sorted. Outside a transaction, no shard is locked while match runs.
func (tx *Tx) OverridesFunc(match func(key []byte) bool) (keys [][]byte) {
	defer tx.Select(tx.db)
	tx.Select(codec.Overrides)
	var seen []byte // the keys of one step, end to end
	var ends []int
	for cursor := uint64(0); ; {
		seen, ends = seen[:0], ends[:0]
		cursor = tx.Scan(cursor, scanStep, func(key []byte, _ string) {
			seen = append(seen, key...)
			ends = append(ends, len(seen))
		})
		start := 0
		for _, end := range ends {
			if key := seen[start:end]; match(key) {
				keys = append(keys, bytes.Clone(key))
			}
			start = end
		}
		if cursor == 0 {
			break
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return slices.CompactFunc(keys, bytes.Equal)
}

// ScanOverrides is Scan for the keys that have an override.
func (tx *Tx) ScanOverrides(cursor uint64, count int, f func(key []byte)) (next uint64) {
	defer tx.Select(tx.db)
	tx.Select(codec.Overrides)
	return tx.Scan(cursor, count, func(key []byte, _ string) { f(key) })
}

// findOverride is Override, with the note still valid until the next call only. decide is that of find.
func (tx *Tx) findOverride(p *Policy, key []byte, decide bool) (o Override, note []byte, ok bool) {
	if p.Overrides == 0 {
		return o, nil, false
	}
	db := tx.db
	tx.db = codec.Overrides
	tx.b.find(tx, key, decide)
	tx.db = db
	if a := &tx.direct.ahead; a.held > 0 {
		a.next-- // the key was announced for the decision
	}
	d, ok := tx.v.Object.(*data.Object)
	if !ok || d.Type() != data.String {
		return o, nil, false
	}
	v := &tx.scratch().value
	d.Open(v)
	note, ok = o.Decode(v.Text(), &p.Policy)
	switch {
	case !ok:
		return Override{}, nil, false
	case o.Day == 0:
		o.Until = tx.v.Expiry()
	case o.Until <= tx.now:
		return o.OnlyDay(), nil, true
	}
	return o, note, true
}

// Holding returns the policy that applies to a key of p: with the limit and the billing day of its override, if
// there is one.
func (tx *Tx) Holding(p *Policy, key []byte) *Policy {
	o, under := tx.applying(p, key, false)
	if under == nil || (o.Rule.Decides() && o.Day == 0) {
		return p
	}
	by := *p.Usual
	if o.Rule.Decides() {
		by = *p // a decision under it must still find the override
	}
	o.Apply(&by.Policy)
	return &by
}

// override answers a request if the override of its key decides it; then decided is true. Otherwise it
// returns the policy to use, which is valid until the next call.
func (tx *Tx) override(d *Decision, p *Policy, key []byte, cost int64, m limit.Mode) (by *Policy, decided bool) {
	o, under := tx.applying(p, key, true)
	switch {
	case under == nil:
		return p.Usual, false
	case !o.Rule.Decides(), o.Rule == policy.Block && m == limit.Force: // a forced cost has already occurred
		by = &tx.scratch().policy
		*by = *p.Usual
		o.Apply(&by.Policy)
		return by, false
	case o.Rule == policy.Open:
		d.Result = limit.Result{Allowed: 1, Limit: p.Admits(), Remaining: p.Admits()}
		d.Reason = ReasonExempt
		if m == limit.AtMost {
			d.Allowed = cost
		}
	default:
		d.Result, d.Reason = limit.Result{Limit: p.Admits(), WaitMs: -1, ResetMs: -1}, ReasonBlocked
		if o.Until < Forever {
			d.WaitMs = millis(o.Until - tx.now)
			d.ResetMs = d.WaitMs
		}
	}
	return p, true
}

// countOverride counts a decision by an override on the last key that was found, and finishes it.
func (tx *Tx) countOverride(p *Policy, key []byte, d *Decision, cost int64, m limit.Mode) {
	if refuses := d.Reason.Refuses(); limit.Counts(cost, m, refuses) {
		tx.b.count(tx, key, !refuses)
	}
	tx.finish(p, key, d, cost, m)
}
