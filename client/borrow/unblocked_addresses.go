package borrow

import (
	"hash/maphash"
	"strings"
	"sync/atomic"
	"time"
)

// unblockedAddressCache caches the addresses that the server has confirmed as not blocked under a policy in the current
// second. The alternative, a loan for each address, would leave much of a key's burst idle.
//
// Each slot holds the sum of a hash and the second. A collision only costs one more request to the server.
type unblockedAddressCache [1 << 13]atomic.Uint64

// Clear records that the address k.From is not blocked. Requests from that address with OnlyBlocks can then use the
// loans of k.Policy. The record expires at most a second after the time asked.
//
// The argument asked is the time when a check with UNLESSBLOCKED was sent, and reason is from the server's reply to
// that check. Clear does nothing unless the reason proves that the address is not blocked.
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
