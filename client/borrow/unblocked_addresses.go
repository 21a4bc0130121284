package borrow

import (
	"hash/maphash"
	"strings"
	"sync/atomic"
	"time"
)

// unblockedAddressCache holds the addresses that the server has confirmed as not blocked under a policy. Entries
// are valid only for the current second. The cache lets addresses share one loan, whereas a loan per address would
// leave much of a key's burst idle.
//
// Each slot holds a hash plus a timestamp in seconds. A collision only costs one more request to the server.
type unblockedAddressCache [1 << 13]atomic.Uint64

// Clear records that a check with UNLESSBLOCKED has found the address k.From not blocked. OnlyBlocks requests from
// that address can then use the loans of k.Policy, for up to a second after the check was sent.
//
// Pass the time at which the check was sent, and the reason from the server's reply. Clear does nothing unless that
// reason proves that the address is not blocked.
func (b *Borrower) Clear(k *Key, asked time.Time, reason string) {
	switch reason {
	case "ok", "exempt", "quota", "reduced":
		slot, value := b.addressCacheSlot(k, int64(asked.Sub(b.epoch)))
		slot.Store(value)
	}
}

// needsAddressCheck reports whether a request must go to the server to find out if its address is blocked. Such a
// request does not count as demand for the loan.
func (b *Borrower) needsAddressCheck(l *loan, k *Key, now int64) bool {
	return l.hasAddressBlocks.Load() && !b.isAddressKnownUnblocked(k, now)
}

func (b *Borrower) isAddressKnownUnblocked(k *Key, now int64) bool {
	slot, value := b.addressCacheSlot(k, now)
	return slot.Load() == value
}

// addressCacheSlot returns the cache slot for k's address, and the value that marks the address as not blocked
// at the given time.
func (b *Borrower) addressCacheSlot(k *Key, at int64) (*atomic.Uint64, uint64) {
	rule, _, _ := strings.Cut(k.Counter, ":")
	var hash uint64
	for _, part := range [...]string{k.Policy, rule, k.From} {
		hash = 31*hash + maphash.String(b.table.seed, part)
	}
	return &b.unblocked[hash%uint64(len(b.unblocked))], hash + uint64(at/int64(time.Second))
}
