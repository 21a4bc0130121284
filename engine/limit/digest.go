package limit

import "github.com/stint-dev/stint/engine/internal/statehash"

// A log or leases are large above this length, at which they encode to about a KiB.
const (
	largeLog    = 256
	largeLeases = 64
)

// Digest hashes a value whose Object is large, at a cost that follows its changes and not its size. Both results
// depend on the content alone, so they are the same on every node and after a restart. Digests are stored in files:
// never change how they are computed, or which values are large.
func (v *Value) Digest() (digest uint64, large bool) {
	switch o := v.Object.(type) {
	case *Log:
		if large = o.Len() > largeLog; large {
			digest = o.digest
		}
	case *Leases:
		if large = o.Len() > largeLeases; large {
			digest = o.digest
		}
	case interface{ Digest() (uint64, bool) }:
		digest, large = o.Digest()
	}
	if !large {
		return 0, false
	}
	return statehash.Words(digest, int64(v.Kind), v.Limit.A, v.Limit.B, v.Limit.C, v.Ban), true
}

// digestOf is the share of the entries from i up to j in the digest of a log.
func (g *Log) digestOf(i, j int) (sum uint64) {
	for ; i < j; i++ {
		sum += entryDigest(g.At(i))
	}
	return sum
}

// entryDigest is linear in the cost, so units can be added to an entry or taken off without reading it.
func entryDigest(at, cost int64) uint64 { return (statehash.Mix(uint64(at)) | 1) * uint64(cost) }

func (c leaseCell) digest() uint64 { return statehash.Bytes(c[:leaseHead+len(c.id())]) }
