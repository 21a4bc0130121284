package engine

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/slot"
)

// This file supports sharding, in which a keyspace owns only some of a cluster's hash slots.

// ErrCatalog: the operation needs to change the policies, and only the shard that owns the policy catalog may do
// so. Nothing was changed.
var ErrCatalog = errors.New("the first shard has not prepared this policy for such an override or grant: send the first one outside of scripts and transactions")

// Confine restricts the transaction to the hash slots that its shard owns; nil means everything. Scans then skip
// other keys, and policies can change only if the shard owns the catalog. The caller must not run commands on keys
// in other slots.
func (tx *Tx) Confine(o *slot.Ownership) { tx.owns = o }

// Ownership returns the value set by Confine.
func (tx *Tx) Ownership() *slot.Ownership { return tx.owns }

// Prepare turns the prepare phase of a multi-shard request on or off. In this phase, LimitAll charges nothing but
// counts denials as usual, and Layers.Push only makes the policy changes that the override needs.
func (tx *Tx) Prepare(on bool) { tx.preparing = on }

// Preparing returns the value set by Prepare.
func (tx *Tx) Preparing() bool { return tx.preparing }

func (tx *Tx) ownsCatalog() bool { return tx.owns == nil || tx.owns.Catalog }

// ownsKey reports whether this shard owns a key of the selected database, as opposed to holding a copy.
func (tx *Tx) ownsKey(key []byte) bool {
	switch {
	case tx.owns == nil:
		return true
	case InCatalog(tx.db, key):
		return tx.owns.Catalog
	}
	return tx.owns.Slots.Has(SlotOf(tx.db, key))
}

// SlotOf returns the hash slot of a stored key, as given by Walk or a Change. A receipt has the slot of its
// request's key. The keys of receipts, reports, gaps and unrecorded usage begin with their slot number: see
// ownedSlotPrefix.
func SlotOf(db uint8, key []byte) uint16 {
	if codec.SpaceOf(db).Has(codec.SlotPrefixed) {
		return receipt.Slot(key)
	}
	return slot.Of(key)
}

// ownedSlotPrefix returns the key prefix for a record about the whole shard. The prefix is the number of a hash
// slot that the shard owns, so that the record migrates with that slot. ok is false if the shard owns no slots, and
// so has no usage.
func (tx *Tx) ownedSlotPrefix() (prefix []byte, ok bool) {
	for n := range uint16(slot.Count) {
		if tx.owns == nil || tx.owns.Slots.Has(n) {
			return binary.BigEndian.AppendUint16(nil, n), true
		}
	}
	return nil, false
}

// IsAccount reports whether db is a hidden accounting database: one for receipts, reports, reset markers, histories,
// grants, saved counts, gaps or unrecorded usage. These databases need at least policy.ReceiptsLevel, and users do
// not see their records as keys.
func IsAccount(db uint8) bool { return codec.SpaceOf(db).Has(codec.Accounting) }

// scanIfSlotsMoving reports whether hash slots are migrating. If they are, the tables may hold other shards' keys,
// and it calls f for each key of the selected database that this shard owns.
func (tx *Tx) scanIfSlotsMoving(f func(key []byte, typeName string)) bool {
	moving := tx.owns != nil && tx.owns.Moving
	if moving {
		tx.scanAll(f)
	}
	return moving
}

// InCatalog reports whether a stored key holds the overrides of an address or a network. Such overrides apply to
// keys in all hash slots, so every shard has a copy.
func InCatalog(db uint8, key []byte) bool {
	if db != codec.Overrides {
		return false
	}
	_, rest, _ := bytes.Cut(key, []byte(":"))
	return policy.SharedNetwork(rest).IsValid()
}
