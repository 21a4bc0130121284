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

// This file is for a keyspace that has only some of the hash slots of a cluster.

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

func (tx *Tx) ownsCatalog() bool { return tx.owns == nil || tx.owns.Catalog }

// ownsKey reports whether a key of the selected database is this shard's, and not a copy.
func (tx *Tx) ownsKey(key []byte) bool {
	switch {
	case tx.owns == nil:
		return true
	case InCatalog(tx.db, key):
		return tx.owns.Catalog
	}
	return tx.owns.Slots.Has(SlotOf(tx.db, key))
}

// SlotOf returns the hash slot of a key as Walk and Change show it. A receipt is in that of its caller's key, and
// the keys of gaps and of unrecorded usage begin with theirs too: see ownedSlotPrefix.
func SlotOf(db uint8, key []byte) uint16 {
	if isReceiptDB(int(db)) || db == codec.Gaps || db == codec.Unrecorded {
		return receipt.Slot(key)
	}
	return slot.Of(key)
}

// ownedSlotPrefix returns the beginning of a key for a record about the whole shard. It names a slot that the shard owns, so
// that the record moves with it. ok is false if the shard has none, and so no usage.
func (tx *Tx) ownedSlotPrefix() (prefix []byte, ok bool) {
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

// scanIfSlotsMoving scans the selected database if it may have keys of other slots, and reports whether it has.
func (tx *Tx) scanIfSlotsMoving(f func(key []byte, typeName string)) bool {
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
