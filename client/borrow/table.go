package borrow

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"

	"github.com/stint-dev/stint/engine"
)

const (
	maxKeys = 10_000
	sets    = 4096
	ways    = 8

	// A key becomes a candidate for a loan after hotRequests requests within one window of 2^windowBits ns, about a
	// second.
	hotRequests = 8
	windowBits  = 30
	counters    = 8192
)

// anyCaller is the value of Key.From for a loan that all addresses share.
const anyCaller = "*"

// loanTable is a fixed-size, set-associative table of loans with lock-free lookups. It also counts requests for
// keys without a loan, by hash, without storing those keys.
type loanTable struct {
	seed   maphash.Seed
	loans  [sets][ways]atomic.Pointer[loan]
	recent [counters]atomic.Uint64 // each packs 32 bits of a key's hash, a 24-bit window number and an 8-bit count
}

func (t *loanTable) init() { t.seed = maphash.MakeSeed() }

// find returns the loan for a key, or nil. In either case, it also returns the Key.From value and the hash that
// identify the loan in the table.
func (t *loanTable) find(k *Key) (l *loan, from string, hash uint64) {
	hash = maphash.String(t.seed, k.Key) ^ bits.RotateLeft64(maphash.String(t.seed, k.Policy), 21)
	if k.From != "" || k.OnlyBlocks {
		l = t.lookUp(k, anyCaller, hash)
		if l == nil || !l.declined.Load() || k.OnlyBlocks {
			return l, anyCaller, hash
		}
		hash ^= bits.RotateLeft64(maphash.String(t.seed, k.From), 42)
	}
	return t.lookUp(k, k.From, hash), k.From, hash
}

func (t *loanTable) lookUp(k *Key, from string, hash uint64) *loan {
	set := &t.loans[hash%sets]
	for i := range set {
		l := set[i].Load()
		if l == nil || l.hash != hash || l.key.Key != k.Key || l.key.Policy != k.Policy || !equalStrings(l.key.Counter, k.Counter) || !equalStrings(l.key.From, from) {
			continue
		}
		if l.key.OnlyBlocks != k.OnlyBlocks {
			continue
		}
		if !l.lending.Load() {
			l.seen.Add(1)
		}
		return l
	}
	return nil
}

// equalStrings reports whether a == b. It avoids a runtime call in the usual case that both are empty.
func equalStrings(a, b string) bool { return len(a)|len(b) == 0 || a == b }

// findFreeSlot returns a free slot for a key, or nil if the key is already present, is too long, or maps to a full
// set. Calls of findFreeSlot and remove must be serialized.
func (t *loanTable) findFreeSlot(k *Key, hash uint64) *atomic.Pointer[loan] {
	if len(k.Policy)+len(k.Key) >= engine.MaxKey || len(k.Counter)+len(k.From) > engine.MaxKey || t.lookUp(k, k.From, hash) != nil {
		return nil
	}
	set := &t.loans[hash%sets]
	for i := range set {
		if set[i].Load() == nil {
			return &set[i]
		}
	}
	return nil
}

func (t *loanTable) remove(l *loan) {
	set := &t.loans[l.hash%sets]
	for i := range set {
		set[i].CompareAndSwap(l, nil)
	}
}

// countAndCheckHot counts a request for a key without a loan, and reports whether the key is now hot. If another
// key owns the counter, the request decrements it, and takes it over only when it reaches zero. A flood of cold
// keys therefore does not hide a hot key. Concurrent calls can lose a count, which is harmless.
func (t *loanTable) countAndCheckHot(hash uint64, now int64) bool {
	counter := &t.recent[hash%counters]
	was, window := counter.Load(), uint64(now>>windowBits)&(1<<24-1)
	mine, count := hash>>32<<32|window<<8, was&0xff
	switch {
	case was-count == mine && count+1 >= hotRequests:
		counter.Store(0)
		return true
	case was-count == mine:
		counter.Store(was + 1)
	case uint32(was-count) == uint32(mine) && count > 1:
		counter.Store(was - 1)
	default:
		counter.Store(mine + 1)
	}
	return false
}
