package engine

import (
	"bytes"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// A single node must not acknowledge a change under a billed policy before the change is on disk. The backings
// report each write here, so that no command has to know whether it is billed.
//
// Reading a billed receipt counts too. The reply to a repeated request acknowledges the original, which may still
// be waiting for its own sync.

// syncNeed is the part of a transaction that this file uses.
type syncNeed struct {
	needed bool

	// The last policy that was looked up, and its set. A pipeline usually repeats a policy, and a
	// lookup would add 3% to each of its checks.
	last *Policy
	in   *policy.Set
}

// NeedsSync reports whether the transaction has changed a billed record or found a billed receipt since it began,
// or RequireSync was called. In Atomic, the result is complete only after the commit.
func (tx *Tx) NeedsSync() bool { return tx.sync.needed }

// RequireSync makes NeedsSync true.
func (tx *Tx) RequireSync() { tx.sync.needed = true }

// noteReceipt records that a receipt was read or written. That also covers the receipt's report.
func (tx *Tx) noteReceipt(r *receipt.Receipt) { tx.sync.needed = tx.sync.needed || r.IsBilled() }

// noteWrite records that a value of kind k was written or removed. It is split from noteIfBilled so that its test is
// inlined.
func (tx *Tx) noteWrite(db uint8, key []byte, k limit.Kind) {
	if k == limit.KindCalendar || codec.IsHidden(db) {
		tx.noteIfBilled(db, key, k)
	}
}

// noteIfBilled records a write if it is billed. A calendar counter is billed if its policy is, and a hidden record as
// its traits say.
func (tx *Tx) noteIfBilled(db uint8, key []byte, k limit.Kind) {
	space := codec.SpaceOf(db)
	if tx.sync.needed || space.Has(codec.Billed) {
		tx.sync.needed = true
		return
	}
	if k != limit.KindCalendar && !space.Has(codec.BilledByPolicy) {
		return
	}
	set := tx.b.policies()
	if set == tx.sync.in && isKeyOf(tx.sync.last, key) {
		return
	}
	name, _, _ := bytes.Cut(key, []byte(":"))
	p := set.Get(name)
	if p == nil {
		p = set.Retired(name) // rules may still use it
	}
	if p != nil {
		tx.sync = syncNeed{needed: p.IsBilled(), last: p, in: set}
	}
}

func isKeyOf(p *Policy, key []byte) bool {
	end := len(p.Name)
	return len(key) > end && key[end] == ':' && string(key[:end]) == p.Name
}
