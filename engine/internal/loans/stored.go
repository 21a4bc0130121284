// Package loans implements a token bucket that lends tokens to clients.
//
// A lent token counts against the capacity, and begins to refill only when it is reported used or its loan expires.
// Both happen after the token's actual use, so the bucket is never fuller than one that was charged at the instant
// of each use.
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

// Limits on the loans of one key.
const (
	Max    = 4096 // maximum number of loans; a change copies up to 80 bytes per loan
	MaxID  = 128  // maximum ID length in bytes; the minimum is 1
	MaxTTL = 3600 * 1_000_000_000
)

// Totals are the cumulative counts that a borrower has reported under one loan ID, each from 0 to limit.MaxUnits.
type Totals struct {
	Used, Back       int64 // tokens used, and tokens returned
	Allowed, Refused int64 // requests allowed, and requests denied for lack of tokens
	Banned           int64 // requests denied by a ban or block; these must not count towards another ban
}

// Loan is the account of one borrower.
type Loan struct {
	ID      string
	Granted int64 // total tokens lent under this ID
	Totals
	Expiry   int64 // unix ns
	Capacity int64 // the bucket's capacity at the last report; 0 (unscaled) if the policy has tiers
}

// unscaled is the Loan.Capacity under a policy with tiers. The tokens of such a loan are not rescaled when the
// limit changes.
const unscaled = 0

// Tokens is how many tokens the borrower may still have.
func (l *Loan) Tokens() int64 { return l.Granted - l.Used - l.Back }

// scaleToCapacity returns tokens*capacity/l.Capacity, rounded up and capped at capacity. It returns tokens
// unchanged if the capacity is the same, or the loan is unscaled.
//
// A key keeps its used fraction when its limit changes, as it does if callers with different limits share the key.
// A loan must be scaled likewise, or a moment at a high limit could become hours of debt at a low one.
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

// sumLentTokens returns the outstanding tokens of loans, scaled to the given capacity.
func sumLentTokens(loans []Loan, capacity int64) (sum int64) {
	for i := range loans {
		sum = min(sum+loans[i].scaleToCapacity(loans[i].Tokens(), capacity), limit.MaxUnits)
	}
	return sum
}

func compareByExpiry(a, b Loan) int {
	return cmp.Or(cmp.Compare(a.Expiry, b.Expiry), strings.Compare(a.ID, b.ID))
}

// Bucket is a token bucket with its loans. It is the limit.Object for limit.KindLoans.
type Bucket struct {
	used     limit.Bucket
	loans    []Loan // sorted by expiry, then ID
	lent     int64  // sum of Tokens over all loans
	idBytes  int
	capacity int64 // the Capacity common to all loans; -1 if they differ or there are none
}

func init() { limit.Register(limit.KindLoans, "bucket", func() limit.Object { return new(Bucket) }) }

// countExpiredLoans returns the number of loans that have expired at now. They are at the front of b.loans.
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

// Until implements limit.Object.
func (b *Bucket) Until(p limit.Params) int64 {
	return latestRefillTime(limit.BucketLimitOf(p), b.used, b.loans, b.lentTokens(view.Units(p)))
}

// lentTokens returns the outstanding tokens of all loans, scaled to capacity. It iterates over the loans only if
// the limit has changed.
func (b *Bucket) lentTokens(capacity int64) int64 {
	if capacity == b.capacity || b.capacity == unscaled {
		return b.lent
	}
	return sumLentTokens(b.loans, capacity)
}

// updateCommonCapacity recomputes b.capacity. Call it after every change to b.loans.
func (b *Bucket) updateCommonCapacity() {
	b.capacity = -1
	if len(b.loans) > 0 && !slices.ContainsFunc(b.loans, func(l Loan) bool { return l.Capacity != b.loans[0].Capacity }) {
		b.capacity = b.loans[0].Capacity
	}
}

// latestRefillTime returns an upper bound on when all loans will have expired and the bucket will be full. Every
// decision calls it, so it avoids iterating over the loans, and assumes that all lent tokens are used when the last
// loan expires.
func latestRefillTime(l limit.BucketLimit, used limit.Bucket, loans []Loan, lent int64) int64 {
	from := used.Expiry()
	if len(loans) == 0 {
		return from
	}
	from = max(from, loans[len(loans)-1].Expiry)
	refill, _ := l.Decide(limit.Bucket{}, min(lent, limit.MaxUnits), limit.Force, 0)
	return from + min(refill.Expiry(), math.MaxInt64-1-from) // stay below MaxInt64, which means never
}

// Look implements limit.Value.Look for a bucket with loans.
func (b *Bucket) Look(p limit.Params, now int64) limit.Result {
	v := Open(&limit.Value{Kind: limit.KindLoans, Limit: p, Object: b}, p, now)
	return v.Look(view.Units(p))
}

const loanBytes = int(unsafe.Sizeof(Loan{}))

// Bytes implements limit.Object.
func (b *Bucket) Bytes() int { return int(unsafe.Sizeof(*b)) + cap(b.loans)*loanBytes + b.idBytes }

// nextSliceCapacity returns the new capacity for a full slice of n loans. It starts at 1, because most keys have a
// single loan.
func nextSliceCapacity(n int) int { return min(n+n/2+1, Max) }

// GrowBy implements limit.Object.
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

// Change implements limit.Object. It returns 0, because the result counts only expired leases.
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

// reallocLoans gives b.loans exactly the given capacity, so that GrowBy can predict the memory use.
func (b *Bucket) reallocLoans(capacity int) { b.loans = append(make([]Loan, 0, capacity), b.loans...) }

// CopyTo implements limit.Object.
func (b *Bucket) CopyTo(dst limit.Object) {
	to := dst.(*Bucket)
	buf := to.loans[:0]
	if cap(buf) < cap(b.loans) {
		buf = make([]Loan, 0, cap(b.loans))
	}
	*to = *b
	to.loans = append(buf, b.loans...)
}

// Shift converts the bucket's state and the loans' expiry times to another clock.
func (b *Bucket) Shift(bucket func(limit.Bucket) limit.Bucket, at func(int64) int64) {
	b.used = bucket(b.used)
	for i := range b.loans {
		b.loans[i].Expiry = at(b.loans[i].Expiry)
	}
	slices.SortFunc(b.loans, compareByExpiry) // sort again: expiry times shifted to before 1970 have become equal
}
