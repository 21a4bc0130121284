package data

import (
	"math/bits"

	"github.com/stint-dev/stint/engine/internal/statehash"
)

// The digest of rows is a polynomial modulo a prime, whose coefficients are the hashes of the rows. It depends on
// their order but not on the shape of the tree, which differs between nodes of a cluster and after a restart.
const (
	prime       = 1<<61 - 1
	radix       = 0x1d8e4e27c47d124f
	digestValid = 1 << 63 // flag bit that is set in every cached digest
)

// Digest implements limit.Value.Digest for large objects. Hashes are cached, so it reads only the parts that
// changed since the last call.
func (o *Object) Digest() (digest uint64, large bool) {
	switch {
	case o.large == nil:
		return 0, false
	case o.typ == String:
		digest = o.large.textDigest
	case o.large.Len() > 0:
		o.large.applyPending()
		digest = o.large.rows.layout.subtreeDigest(o.large.rows.node)
	}
	if o.large.ordered {
		digest = statehash.Words(digest, int64(statehash.Bytes(o.large.positions)))
	}
	return statehash.Words(digest, int64(o.typ), int64(o.large.Len()), o.until), true
}

func (s rowLayout) subtreeDigest(p *node) (sum uint64) {
	sum = p.digest.Load()
	if sum != 0 {
		return sum &^ digestValid
	}
	sum = s.extendDigest(0, p.b)
	for _, c := range p.children {
		sum = mulAddModPrime(sum, radixPower(c.n), s.subtreeDigest(c.node))
	}
	p.digest.Store(sum | digestValid)
	return sum
}

// extendDigest adds the rows in b to the running digest sum, and returns the result.
func (s rowLayout) extendDigest(sum uint64, b []byte) uint64 {
	for len(b) > 0 {
		size := s.skipRows(b, 1)
		sum, b = mulAddModPrime(sum, radix, statehash.Bytes(b[:size])>>3), b[size:]
	}
	return sum
}

// digestAfter incrementally computes the root's cached digest after change c, or returns 0 if it cannot. It handles
// the two changes typical of a log: removing the first rows and appending new ones. This avoids rehashing the first
// and last pages.
//
// It returns 0 when an append needs a new page. Only the root's digest is updated here, so unhashed nodes would
// otherwise pile up, and stall the change that finally needs their digests.
func (r *rowTree) digestAfter(c *change) (cached uint64) {
	if r.node == nil || r.digest.Load() == 0 {
		return 0
	}
	sum := r.digest.Load() &^ digestValid
	if c.rank == r.n {
		last, _ := r.pageAtRank(r.n)
		if c.times > 1 || len(last.b)+len(c.b) > pageBytes {
			return 0
		}
		return r.layout.extendDigest(sum, c.b) | digestValid
	}
	if c.rank > 0 || c.n > 0 {
		return 0
	}
	first, _ := r.pageAtRank(0)
	if c.remove > first.n || len(first.b) > pageBytes {
		return 0
	}
	removed := r.layout.extendDigest(0, first.b[:r.layout.skipRows(first.b, c.remove)])
	return mulAddModPrime(prime-removed, radixPower(r.n-c.remove), sum) | digestValid
}

// mulAddModPrime is (a·b + c) mod prime, for numbers up to prime.
func mulAddModPrime(a, b, c uint64) uint64 {
	hi, lo := bits.Mul64(a, b)
	x := (hi<<3 | lo>>61) + lo&prime + c
	x = x>>61 + x&prime
	if x >= prime {
		x -= prime
	}
	return x
}

// powers[i][j] is radix to the power of j·256^i.
var powers = func() (p [8][256]uint64) {
	base := uint64(radix)
	for i := range p {
		x := uint64(1)
		for j := range p[i] {
			p[i][j], x = x, mulAddModPrime(x, base, 0)
		}
		base = x
	}
	return p
}()

func radixPower(n int) uint64 {
	x := powers[0][byte(n)]
	for i := 1; n > 255; i++ {
		n >>= 8
		x = mulAddModPrime(x, powers[i][byte(n)], 0)
	}
	return x
}
