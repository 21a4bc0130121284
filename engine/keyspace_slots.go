package engine

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/slot"
)

// This file is for a keyspace that has only some of the hash slots of a cluster, and exchanges them with others.

// ErrCatalog: the policies would have to change, which only the shard with the catalog does. Nothing was changed.
var ErrCatalog = errors.New("the first shard has not prepared this policy for such an override or grant: send the first one outside of scripts and transactions")

// Confine tells the transaction what its keyspace owns; nil: everything. Walks then skip other keys, and policies are
// not changed without the catalog. The caller must keep commands on other keys away.
func (tx *Tx) Confine(o *slot.Ownership) { tx.owns = o }

// Ownership is what Confine has set.
func (tx *Tx) Ownership() *slot.Ownership { return tx.owns }

// Prepare switches to the first step of a request that needs several shards, or back. LimitAll then takes nothing,
// although a refusal counts as usual, and SetOverride only makes the changes to the policies that it needs.
func (tx *Tx) Prepare(on bool) { tx.preparing = on }

// Preparing is what Prepare has set.
func (tx *Tx) Preparing() bool { return tx.preparing }

func (tx *Tx) hasCatalog() bool { return tx.owns == nil || tx.owns.Catalog }

// has reports whether a key of the selected database is this shard's, and not a copy.
func (tx *Tx) has(key []byte) bool {
	switch {
	case tx.owns == nil:
		return true
	case InCatalog(tx.db, key):
		return tx.owns.Catalog
	}
	return tx.owns.Slots.Has(SlotOf(tx.db, key))
}

// SlotOf returns the hash slot of a key as Walk and Change show it. A receipt is in that of its caller's key, and
// the keys of gaps and of unrecorded usage begin with theirs too: see slotPrefix.
func SlotOf(db uint8, key []byte) uint16 {
	if isReceipts(int(db)) || db == codec.Gaps || db == codec.Unrecorded {
		return receipt.Slot(key)
	}
	return slot.Of(key)
}

// slotPrefix returns the beginning of a key for a record about the whole shard. It names a slot that the shard owns, so
// that the record moves with it. ok is false if the shard has none, and so no usage.
func (tx *Tx) slotPrefix() (prefix []byte, ok bool) {
	for n := range uint16(slot.Count) {
		if tx.owns == nil || tx.owns.Slots.Has(n) {
			return binary.BigEndian.AppendUint16(nil, n), true
		}
	}
	return nil, false
}

// IsAccount reports whether a database of Walk or Change is one of the hidden ones of receipts, reset marks,
// histories, grants, saved counts, gaps and unrecorded usage. They need at least policy.ReceiptsLevel, and their records are no keys to a user.
func IsAccount(db uint8) bool { return db > codec.Overrides }

// LevelOf returns the FormatLevel that another keyspace needs for a key as Walk shows it.
func (ks *Keyspace) LevelOf(db uint8, key []byte) int {
	var w codec.Written
	w.Count(db)
	hash := ks.hash(key)
	st := ks.stripeOf(hash)
	st.mu.Lock()
	defer st.mu.Unlock()
	var v limit.Value
	if t := st.tables[db]; t != nil {
		t.Get(hash, key, &v)
	}
	return max(w.Level, codec.LevelIn(db, &v))
}

// walkOwned scans the selected database if it may have keys of other slots, and reports whether it has.
func (tx *Tx) walkOwned(f func(key []byte, typeName string)) bool {
	moving := tx.owns != nil && tx.owns.Moving
	for cursor, more := uint64(0), moving; more; more = cursor != 0 {
		cursor = tx.Scan(cursor, scanStep, f)
	}
	return moving
}

// InCatalog reports whether a stored key is the override of an address or a network. Those apply to the keys of all
// slots, so every shard has them.
func InCatalog(db uint8, key []byte) bool {
	if db != codec.Overrides {
		return false
	}
	_, rest, _ := bytes.Cut(key, []byte(":"))
	return policy.SharedNetwork(rest).IsValid()
}

// Walk calls f with the keys of all databases, with the hidden ones of overrides, receipts and ledgers. It shows each key
// that is not written meanwhile. f runs under a lock, and must not keep key.
func (ks *Keyspace) Walk(f func(db uint8, key []byte)) {
	for db := range uint8(codec.Spaces) {
		ks.walk(db, f)
	}
}

// WalkCatalog is Walk for the keys that are InCatalog.
func (ks *Keyspace) WalkCatalog(f func(db uint8, key []byte)) {
	ks.walk(codec.Overrides, func(db uint8, key []byte) {
		if InCatalog(db, key) {
			f(db, key)
		}
	})
}

func (ks *Keyspace) walk(db uint8, f func(db uint8, key []byte)) {
	tx := ks.Begin(0)
	tx.Select(db)
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		cursor = tx.Scan(cursor, scanStep, func(key []byte, _ string) { f(db, key) })
	}
}

// EachWritten calls f with the keys that were written since Begin.
func (o *Overlay) EachWritten(f func(db uint8, key []byte)) {
	for i := range o.held {
		if o.held[i].written {
			f(o.keys.db(i), o.keys.key(i))
		}
	}
}

// EditsPolicies reports whether a policy was changed since Begin.
func (o *Overlay) EditsPolicies() bool { return o.edited != nil }

// Export appends the change that gives a key its whole committed value elsewhere, or deletes it if it has none.
func (ks *Keyspace) Export(dst []byte, db uint8, key []byte) []byte {
	hash := ks.hash(key)
	st := ks.stripeOf(hash)
	st.mu.Lock()
	defer st.mu.Unlock()
	var v limit.Value
	if t := st.tables[db]; t != nil {
		t.Get(hash, key, &v)
	}
	if v.Expiry() <= ks.Latest() {
		return AppendDelete(dst, db, key)
	}
	return codec.AppendPut(dst, db, key, &v)
}

// ExportPolicies appends the changes that replace all policies with those of this keyspace, for another shard.
func (ks *Keyspace) ExportPolicies(dst []byte) []byte {
	return new(codec.Written).Policies(codec.AppendHead(dst, OpClearPolicies, 0, nil), ks.policies.Load().WithoutPast())
}

// AppendDelete appends the change that deletes a key.
func AppendDelete(dst []byte, db uint8, key []byte) []byte {
	return codec.AppendHead(dst, OpDelete, db, key)
}

// Install applies what ExportPolicies, and after it Export and AppendDelete, have written, at time now, unix ns. It
// is to Apply what whole values are to effects, and has the same rules. Unlike Load it may run beside a Frozen.
func (ks *Keyspace) Install(now int64, chunk []byte) error {
	ks.review.markReplicated()
	ks.Advance(now)
	var want *policy.Set
	replace := func() (err error) {
		if want == nil {
			return nil
		}
		// As differences, so that the policies keep their counts.
		next := ks.policies.Load().Edit()
		want.Differences(ks.policies.Load(), func(op uint8, body []byte) { err = errors.Join(err, codec.ChangePolicies(next, Op(op), body)) })
		ks.setPolicies(next)
		want = nil
		return err
	}
	err := VisitChunk(chunk, func(c *Change) error {
		if c.Op == OpClearPolicies {
			want = new(policy.Set).Edit()
		}
		switch {
		case c.Op.OfPolicies() && want != nil:
			return codec.ChangePolicies(want, c.Op, c.Key)
		case c.Op == OpPut, c.Op == OpDelete:
			return errors.Join(replace(), ks.install(now, c))
		}
		return fmt.Errorf("%w: operation %d among whole values", ErrDamaged, c.Op)
	})
	if err != nil {
		return err
	}
	return replace()
}

func (ks *Keyspace) install(now int64, c *Change) error {
	hash := ks.hash(c.Key)
	st := ks.stripeOf(hash)
	st.mu.Lock()
	defer st.mu.Unlock()
	if err := st.apply(ks, hash, now, &codec.RawEffect{Op: codec.EffectDelete, Db: c.DB, Key: c.Key}); err != nil || c.Op == OpDelete || c.Value.Expiry() <= now {
		return err
	}
	return st.apply(ks, hash, now, &codec.RawEffect{Op: codec.EffectPut, Db: c.DB, Key: c.Key, V: c.Value})
}
