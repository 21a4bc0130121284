package engine

import (
	"hash/maphash"
	"slices"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/deniallog"
	"github.com/stint-dev/stint/engine/internal/report"
	"github.com/stint-dev/stint/engine/internal/spin"
	"github.com/stint-dev/stint/engine/internal/strikes"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/internal/topk"
)

// DefaultShards is the default number of stripes. With this many, a few dozen processors rarely wait for each
// other, and an almost empty keyspace is still small.
const DefaultShards = 64

// maxStripes is small enough that a SCAN cursor (stripe, page, slot) fits in 63 bits, and that stripes and tables
// use different bits of a hash.
const maxStripes = 1024

// stripe is a partition of the keyspace with its own lock. Code that waits for several stripe locks takes them in
// index order.
type stripe struct {
	mu spin.Mutex

	// Numbers of allowed and denied decisions that used no policy: see limit.Counts. They are kept per stripe
	// because a decision already holds this lock.
	allowed, denied int64
	latest          int64      // time of the latest decision here, unix ns
	topKeys         topk.Watch // finds the busiest keys

	tables [codec.TotalDatabases]*table.Table // indexed by database; the first entries share the lock's cache line

	counts         []PolicyCounts                        // indexed by Policy.Slot
	deletedCounts  PolicyCounts                          // the sum for deleted policies
	strikes        *[codec.TotalDatabases]strikes.Counts // denials that count towards bans; nil until the first one
	expired, ended int64                                 // totals of swept keys and expired leases, carried over from flushed tables

	denials   deniallog.Memory
	overdraft stripeOverdraft

	latestUnique int64 // latest UniqueNow, in decision time, of any Atomic transaction that wrote to this stripe

	reportIndexes [Databases]*report.Index // each is nil until its database has a report in this stripe

	_ cacheLinePad // prevents false sharing with the next stripe's lock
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

// stripeSet is a sorted set of indexes into Keyspace.stripes. Locking stripes in ascending order prevents deadlock.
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
