package limit

import (
	"encoding/binary"
	"math/bits"
)

// The numbers of log entries and leases above which Digest treats a value as large. At these sizes the encoding
// takes about 1 KiB.
const (
	largeLog    = 256
	largeLeases = 64
)

// Digest hashes a value whose Object is large, and returns 0, false for any other value. The hash is maintained
// incrementally, so its cost depends on the changes to the Object, not on its size. Both results depend only on the
// content, so they are the same on every node and after a restart. Digests are stored in files: never change how
// they are computed, or which values are large.
func (v *Value) Digest() (digest uint64, large bool) {
	switch o := v.Object.(type) {
	case *Log:
		large = o.Len() > largeLog
		if large {
			digest = o.digest
		}
	case *Leases:
		large = o.Len() > largeLeases
		if large {
			digest = o.digest
		}
	case interface{ Digest() (uint64, bool) }:
		digest, large = o.Digest()
	}
	if !large {
		return 0, false
	}
	for _, w := range [...]int64{int64(v.Kind), v.Limit.A, v.Limit.B, v.Limit.C, v.Ban} {
		digest = mixHash(digest) + uint64(w)
	}
	return mixHash(digest), true
}

// digestOfRange returns the contribution of the entries in [i, j) to the log's digest.
func (g *Log) digestOfRange(i, j int) (sum uint64) {
	for ; i < j; i++ {
		sum += entryDigest(g.At(i))
	}
	return sum
}

// entryDigest hashes a log entry. The hash is linear in cost, so the log's digest can be updated for added or
// removed units without reading the entry's old cost.
func entryDigest(at, cost int64) uint64 { return (mixHash(uint64(at)) | 1) * uint64(cost) }

// digest hashes the lease. It duplicates statehash.Bytes, which this package must not import.
func (c leaseCell) digest() uint64 {
	b := c[:leaseHeaderSize+len(c.id())]
	h := uint64(len(b))
	for n := 8; n == 8; b = b[n:] {
		word := [8]byte{7: byte(len(b))}
		n = copy(word[:], b)
		x := binary.LittleEndian.Uint64(word[:])
		hi, lo := bits.Mul64(h^0x9e3779b97f4a7c15, x^0xd6e8feb86659fd93)
		h = hi ^ lo ^ bits.RotateLeft64(h, 29) + x
	}
	return mixHash(h)
}

// mixHash is the finalizer of splitmix64, by Steele, Lea and Flood. Files hold digests, so it must never change.
func mixHash(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
