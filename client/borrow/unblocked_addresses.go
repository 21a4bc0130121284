package borrow

import (
	"hash/maphash"
	"strings"
	"sync/atomic"
	"time"
)

// clearances are the addresses that the server has found not blocked under a policy in the current second. A loan for each
// address would do without them, but would leave much of a key's burst idle.
//
// A slot has a hash plus the second. An address that loses it to another costs one more request to the server.
type clearances [1 << 13]atomic.Uint64

// Clear lets the address of a key with OnlyBlocks use the loans of its policy, until at most a second after asked. reason is
// that of the server's reply to a check with UNLESSBLOCKED, which was sent then. Any reason that does not show that the
// address is free of blocks is ignored.
func (b *Borrower) Clear(k *Key, asked time.Time, reason string) {
	switch reason {
	case "ok", "exempt", "quota", "reduced":
		slot, value := b.addressClearanceSlot(k, int64(asked.Sub(b.epoch)))
		slot.Store(value)
	}
}

// needsAddressCheck reports whether a request must go to the server for its address. It is then no demand for the loan.
func (b *Borrower) needsAddressCheck(l *loan, k *Key, now int64) bool {
	return l.hasAddressBlocks.Load() && !b.isAddressCleared(k, now)
}

func (b *Borrower) isAddressCleared(k *Key, now int64) bool {
	slot, value := b.addressClearanceSlot(k, now)
	return slot.Load() == value
}

// addressClearanceSlot returns the slot of a key's address, and its value if the address is cleared at a time.
func (b *Borrower) addressClearanceSlot(k *Key, at int64) (*atomic.Uint64, uint64) {
	rule, _, _ := strings.Cut(k.Counter, ":")
	var hash uint64
	for _, part := range [...]string{k.Policy, rule, k.From} {
		hash = 31*hash + maphash.String(b.table.seed, part)
	}
	return &b.clearances[hash%uint64(len(b.clearances))], hash + uint64(at/int64(time.Second))
}
