package codec

import "github.com/stint-dev/stint/engine/policy"

// Space describes the databases that hold one kind of record. Every database belongs to exactly one space. It is 8
// bytes, so that a lookup needs no multiplication.
type Space struct {
	Base   uint8 // the first database, which identifies the kind
	Size   uint8 // Databases if each visible database has its own counterpart, otherwise 1
	traits Traits
	level  int32 // the format level that introduced the space; 0 means any
}

// Traits is a set of the ways in which the records of a space differ from the keys of clients.
type Traits uint16

const (
	// Accounting records are not counted as keys, and writing one cannot fail: its writer checks the memory
	// beforehand. A number among them is a reset marker.
	Accounting Traits = 1 << iota

	Bounded        // the number of records is bounded, so their headroom above the memory limit is unlimited
	SparesReserve  // see table.Options
	Evictable      // records count towards the receipt memory limit, and are evicted at that limit
	Billed         // every write needs a sync
	BilledByPolicy // a write needs a sync if the key's policy is billed
	PolicyOwned    // a record carries its policy's generation, and is an orphan under any other
	SlotPrefixed   // a key begins with the number of its hash slot
	Timestamped    // strings contain timestamps, which a clock shift must move
)

var spaces = [...]Space{
	{Base: Visible, Size: Databases},
	{Base: Overrides, Size: 1, traits: PolicyOwned | Timestamped},
	{Base: Receipts, Size: Databases, level: policy.ReceiptsLevel, traits: Accounting | Evictable | SlotPrefixed},
	{Base: Resets, Size: Databases, level: policy.ReceiptsLevel, traits: Accounting | Evictable},
	{Base: Ledgers, Size: Databases, level: policy.ReceiptsLevel, traits: Accounting | SparesReserve | Billed},
	{Base: Grants, Size: Databases, level: policy.PlansLevel, traits: Accounting | Billed | PolicyOwned},
	{Base: Gaps, Size: 1, level: policy.InvoiceLevel, traits: Accounting | Bounded | Billed | SlotPrefixed},
	{Base: Unrecorded, Size: 1, level: policy.InvoiceLevel, traits: Accounting | Bounded | Billed | SlotPrefixed},
	{Base: Saved, Size: Databases, level: policy.SavedCountLevel, traits: Accounting | Bounded | SparesReserve | BilledByPolicy | Timestamped},
	{Base: Reports, Size: Databases, level: policy.DefaultsLevel, traits: Accounting | Bounded | SlotPrefixed | Timestamped},
}

// spaceByDB has an entry for every uint8, so that a lookup needs no bounds check.
var spaceByDB = func() (byDB [256]Space) {
	for _, s := range spaces {
		for i := range s.Size {
			byDB[s.Base+i] = s
		}
	}
	return byDB
}()

// SpaceOf returns the space that a database belongs to. The caller must not modify it.
func SpaceOf(db uint8) *Space { return &spaceByDB[db] }

// Has reports whether the space has any of the given traits.
func (s *Space) Has(traits Traits) bool { return s.traits&traits != 0 }

// IsHidden reports whether db is outside the space Visible. Hot paths test it before a trait, so that
// the keys of clients do not pay for SpaceOf.
func IsHidden(db uint8) bool { return db >= Databases }

// DatabasesWith returns the databases that have a trait, in ascending order.
func DatabasesWith(trait Traits) (dbs []uint8) {
	for db := range uint8(TotalDatabases) {
		if SpaceOf(db).Has(trait) {
			dbs = append(dbs, db)
		}
	}
	return dbs
}
