package engine

import (
	"hash/maphash"
	"slices"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/deniallog"
	"github.com/stint-dev/stint/engine/internal/spin"
	"github.com/stint-dev/stint/engine/internal/strikes"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/internal/topk"
)

// DefaultShards is the default number of stripes. With this many, a few dozen processors rarely wait for each
// other, and an almost empty keyspace is still small.
const DefaultShards = 64

// maxStripes is small enough that a cursor of SCAN (stripe, page, slot) has 63 bits, and that stripes and tables
// use different bits of a hash.
const maxStripes = 1024

// stripe is a part of the keys with its lock. Several locks are taken in the order of the slice.
type stripe struct {
	mu spin.Mutex

	// How many decisions allowed and refused, without those under policies. See limit.Counts. They are counted
	// here because the lock is held anyway.
	allowed, denied int64
	latest          int64      // time of the latest decision here, unix ns
	topKeys         topk.Watch // finds the busiest keys

	tables [codec.Spaces]*table.Table // the first ones share the lock's cache line

	counts         []PolicyCounts                // by the policy's slot
	deletedCounts  PolicyCounts                  // the sum for deleted policies
	strikes        *[codec.Spaces]strikes.Counts // refusals of keys, for policies that ban; nil: there were none
	expired, ended int64                         // swept keys and expired leases, of tables that were flushed since

	denials   deniallog.Memory
	overdraft stripeOverdraft

	latestUnique int64 // the latest UniqueNow of any Atomic that has written here, in the time of decisions

	_ cacheLinePad // separates the locks of neighbours in the cache
}

func (ks *Keyspace) hash(key []byte) uint64 { return maphash.Bytes(ks.seed, key) }

// stripeOf returns the stripe for a hash, by its top bits. With one stripe, the shift is 64, which gives 0 in
// Go.
func (ks *Keyspace) stripeOf(hash uint64) *stripe { return &ks.stripes[hash>>ks.shift] }

func (ks *Keyspace) stripeIndexOf(hash uint64) int { return int(hash >> ks.shift) }

// lockAll locks all stripes, in order.
func (ks *Keyspace) lockAll() {
	for i := range ks.stripes {
		ks.stripes[i].mu.Lock()
	}
}

func (ks *Keyspace) unlockAll() {
	for i := range ks.stripes {
		ks.stripes[i].mu.Unlock()
	}
}

// stripeSet has numbers of lock stripes, which are indexes into Keyspace.stripes. It is sorted and without duplicates:
// everybody locks stripes in ascending order, so there is no deadlock.
type stripeSet []uint16

func (s *stripeSet) has(n int) bool {
	_, found := slices.BinarySearch(*s, uint16(n))
	return found
}

func (s *stripeSet) add(n int) {
	if last := len(*s) - 1; last < 0 || (*s)[last] < uint16(n) {
		*s = append(*s, uint16(n))
	} else if at, found := slices.BinarySearch(*s, uint16(n)); !found {
		*s = slices.Insert(*s, at, uint16(n))
	}
}

func (ks *Keyspace) lockStripes(s stripeSet) {
	for _, n := range s {
		ks.stripes[n].mu.Lock()
	}
}

func (ks *Keyspace) unlockStripes(s stripeSet) {
	for _, n := range s {
		ks.stripes[n].mu.Unlock()
	}
}
