// Package loans is the state and the arithmetic of a token bucket that lends tokens.
//
// A lent token counts against the capacity, and begins to refill only when it is reported used or its loan expires.
// Both are later than its use, so the bucket is never fuller than one that was charged at the instant of each use.
package loans

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
	"strings"
	"unsafe"

	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// Bounds of the loans of one key.
const (
	Max    = 4096 // a change moves up to 80 bytes for each
	MaxID  = 128  // bytes; the shortest has one
	MaxTTL = 3600 * 1_000_000_000
)

// Totals are what a borrower has reported since its id began, each 0 … limit.MaxUnits.
type Totals struct {
	Used, Back       int64 // tokens
	Allowed, Refused int64 // requests; the latter for lack of tokens
	Banned           int64 // requests that were refused for a ban or a block, which must not lead to the next ban
}

// Loan is the account of one borrower.
type Loan struct {
	ID      string
	Granted int64 // since the id began
	Totals
	Expiry   int64 // unix ns
	Capacity int64 // of the bucket at the last report, or unscaled
}

// unscaled is the Capacity of a loan under a policy with tiers, whose tokens count in full under every limit.
const unscaled = 0

// Tokens is how many tokens the borrower may still have.
func (l *Loan) Tokens() int64 { return l.Granted - l.Used - l.Back }

// scaleToCapacity is what tokens of the loan take from a bucket that has this capacity now. A key keeps its used share when its
// limit changes, and so must a loan: a moment at a high limit could be hours of debt at a low one, and callers with
// different limits may share a key.
func (l *Loan) scaleToCapacity(tokens, capacity int64) int64 {
	switch {
	case capacity == l.Capacity || l.Capacity == unscaled || tokens == 0:
		return tokens
	case tokens >= l.Capacity:
		return capacity
	}
	hi, lo := bits.Mul64(uint64(tokens), uint64(capacity))
	quo, rem := bits.Div64(hi, lo, uint64(l.Capacity))
	return int64(quo + min(rem, 1))
}

// sumLentTokens is what loans take from a bucket of that capacity.
func sumLentTokens(loans []Loan, capacity int64) (sum int64) {
	for i := range loans {
		sum = min(sum+loans[i].scaleToCapacity(loans[i].Tokens(), capacity), limit.MaxUnits)
	}
	return sum
}

func compareByExpiry(a, b Loan) int {
	return cmp.Or(cmp.Compare(a.Expiry, b.Expiry), strings.Compare(a.ID, b.ID))
}

// Bucket is the limit.Object of limit.KindLoans.
type Bucket struct {
	used     limit.Bucket
	loans    []Loan // sorted by compare
	lent     int64  // the sum of their Tokens
	idBytes  int
	capacity int64 // that of all loans; −1: they differ
}

func init() { limit.Register(limit.KindLoans, "bucket", func() limit.Object { return new(Bucket) }) }

// countExpiredLoans returns how many loans have expired at now. They are the first.
func (b *Bucket) countExpiredLoans(now int64) (n int) {
	for n < len(b.loans) && b.loans[n].Expiry <= now {
		n++
	}
	return n
}

func findLoan(loans []Loan, id []byte) int {
	for i := range loans {
		if loans[i].ID == string(id) {
			return i
		}
	}
	return -1
}

// Until is that of limit.Object.
func (b *Bucket) Until(p limit.Params) int64 {
	return latestRefillTime(limit.BucketLimitOf(p), b.used, b.loans, b.lentTokens(view.Units(p)))
}

// lentTokens is that of all loans. It walks them only after a change of the limit.
func (b *Bucket) lentTokens(capacity int64) int64 {
	if capacity == b.capacity || b.capacity == unscaled {
		return b.lent
	}
	return sumLentTokens(b.loans, capacity)
}

// updateCommonCapacity must follow a change of the loans.
func (b *Bucket) updateCommonCapacity() {
	b.capacity = -1
	if len(b.loans) > 0 && !slices.ContainsFunc(b.loans, func(l Loan) bool { return l.Capacity != b.loans[0].Capacity }) {
		b.capacity = b.loans[0].Capacity
	}
}

// latestRefillTime is when all loans have expired and the bucket is full, at the latest. Every decision asks, so it is the bound
// that needs no walk: as if all tokens were used when the last loan expires.
func latestRefillTime(l limit.BucketLimit, used limit.Bucket, loans []Loan, lent int64) int64 {
	from := used.Expiry()
	if len(loans) == 0 {
		return from
	}
	from = max(from, loans[len(loans)-1].Expiry)
	refill, _ := l.Decide(limit.Bucket{}, min(lent, limit.MaxUnits), limit.Force, 0)
	return from + min(refill.Expiry(), math.MaxInt64-1-from) // the last instant means never
}

// Look is that of limit.Value.
func (b *Bucket) Look(p limit.Params, now int64) limit.Result {
	v := Open(&limit.Value{Kind: limit.KindLoans, Limit: p, Object: b}, p, now)
	return v.Look(view.Units(p))
}

const loanBytes = int(unsafe.Sizeof(Loan{}))

// Bytes is that of limit.Object.
func (b *Bucket) Bytes() int { return int(unsafe.Sizeof(*b)) + cap(b.loans)*loanBytes + b.idBytes }

// nextSliceCapacity is the room after n. It begins with one, which most keys have.
func nextSliceCapacity(n int) int { return min(n+n/2+1, Max) }

// GrowBy is that of limit.Object.
func (b *Bucket) GrowBy(c *limit.Change) int {
	ch, _ := decodeChange(c.Data)
	switch n := len(b.loans); {
	case len(ch.id) == 0 || findLoan(b.loans, ch.id) >= 0:
		return 0
	case n == cap(b.loans):
		return len(ch.id) + max(nextSliceCapacity(n)-n, 0)*loanBytes
	}
	return len(ch.id)
}

// Change is that of limit.Object. Its result is for leases alone.
func (b *Bucket) Change(c *limit.Change) int {
	ch, ok := decodeChange(c.Data)
	if !ok {
		return 0
	}
	b.used = ch.used
	b.removeLoans(0, b.countExpiredLoans(ch.now))
	if len(ch.id) > 0 {
		if i := findLoan(b.loans, ch.id); i >= 0 {
			ch.loan.ID = b.loans[i].ID
			b.removeLoans(i, i+1)
		} else {
			ch.loan.ID = string(ch.id)
		}
		b.insertLoan(ch.loan)
	}
	if n := len(b.loans); cap(b.loans) > 8 && n < cap(b.loans)/4 {
		b.reallocLoans(2 * n)
	}
	b.updateCommonCapacity()
	return 0
}

func (b *Bucket) removeLoans(from, to int) {
	for i := from; i < to; i++ {
		b.lent -= b.loans[i].Tokens()
		b.idBytes -= len(b.loans[i].ID)
	}
	b.loans = slices.Delete(b.loans, from, to)
}

func (b *Bucket) insertLoan(l Loan) {
	if len(b.loans) == cap(b.loans) {
		b.reallocLoans(nextSliceCapacity(len(b.loans)))
	}
	i, _ := slices.BinarySearchFunc(b.loans, l, compareByExpiry)
	b.loans = slices.Insert(b.loans, i, l)
	b.lent += l.Tokens()
	b.idBytes += len(l.ID)
}

// reallocLoans allocates exactly, because GrowBy must know the result.
func (b *Bucket) reallocLoans(capacity int) { b.loans = append(make([]Loan, 0, capacity), b.loans...) }

// CopyTo is that of limit.Object.
func (b *Bucket) CopyTo(dst limit.Object) {
	to := dst.(*Bucket)
	buf := to.loans[:0]
	if cap(buf) < cap(b.loans) {
		buf = make([]Loan, 0, cap(b.loans))
	}
	*to = *b
	to.loans = append(buf, b.loans...)
}

// Shift moves the bucket and the ends of its loans to another clock.
func (b *Bucket) Shift(bucket func(limit.Bucket) limit.Bucket, at func(int64) int64) {
	b.used = bucket(b.used)
	for i := range b.loans {
		b.loans[i].Expiry = at(b.loans[i].Expiry)
	}
	slices.SortFunc(b.loans, compareByExpiry) // ends before 1970 have become equal
}
