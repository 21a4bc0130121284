package engine

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/limit"
)

// Count returns the number of keys in the selected database that are not full. It counts one stripe after
// another, so the sum is not exact while others write.
func (tx *Tx) Count() int64 {
	n := int64(0)
	if tx.scanIfSlotsMoving(func([]byte, string) { n++ }) {
		return n
	}
	tx.eachStripe(func(st *stripe) {
		if t := st.tables[tx.db]; t != nil {
			n += int64(t.CountLive(tx.now))
		}
	})
	return n
}

// RandomKey returns one of the keys that Count counts, each as likely as the others, or nil if there is none.
// intN returns a random number from 0 to n-1.
func (tx *Tx) RandomKey(intN func(n int) int) (key []byte) {
	total := 0
	if tx.scanIfSlotsMoving(func(k []byte, _ string) {
		total++
		if intN(total) == 0 {
			key = append(key[:0], k...)
		}
	}) {
		return key
	}
	tx.eachStripe(func(st *stripe) {
		t := st.tables[tx.db]
		if t == nil {
			return
		}
		// Reservoir sampling, a stripe at a time.
		if live := t.CountLive(tx.now); live > 0 {
			total += live
			if n := intN(total); n < live {
				key = append(key[:0], t.NthLive(tx.now, n)...)
			}
		}
	})
	return key
}

// A cursor of Scan has the stripe above these bits, and the position in its table below.
const cursorBits = 40

// scanStep is how many slots of a table are read while it is locked. scanSlots is how many a step of Scan
// reads to find a few keys, which takes a fraction of a millisecond.
const (
	scanStep  = 256
	scanSlots = 16384
)

// Scan reads the selected database in steps. Begin with cursor 0, and continue with the result until that is
// 0. A step calls f with about count keys that are not full, or fewer if they are far apart. f must not keep
// key or use tx. Scan shows every key that exists the whole time at least once. It may miss keys that come or
// go meanwhile. A cursor that did not come from Scan starts anywhere, or ends.
func (tx *Tx) Scan(cursor uint64, count int, f func(key []byte, typeName string)) (next uint64) {
	tx.End()
	left := max(count, 1)
	visit := func(key []byte, v *limit.Value) {
		if v.Expiry() > tx.now && tx.ownsKey(key) {
			f(key, typeName(v))
			left--
		}
	}
	// Limits the slots that are read, so that a walk past empty ones also ends.
	places := max(scanSlots, 4*left)
	i, at := cursor>>cursorBits, cursor&(1<<cursorBits-1)
	for ; i < uint64(len(tx.ks.stripes)); i, at = i+1, 0 {
		for done := false; !done; {
			if left <= 0 || places <= 0 {
				return i<<cursorBits | at
			}
			steps := min(left, scanStep)
			places -= steps
			at, done = tx.scanStripe(int(i), at, steps, visit)
		}
	}
	return 0
}

// scanStripe reads a few slots of one stripe's table.
func (tx *Tx) scanStripe(i int, at uint64, steps int, visit func([]byte, *limit.Value)) (next uint64, done bool) {
	tx.shared.walks++
	st := tx.b.lockStripe(i)
	if st == nil {
		return 0, true
	}
	defer tx.b.unlockStripe(st)
	if t := st.tables[tx.db]; t != nil {
		return t.Scan(at, steps, visit)
	}
	return 0, true
}

// matchingKeys is OverridesFunc for any database.
func (tx *Tx) matchingKeys(db uint8, match func(key []byte) bool) (keys [][]byte) {
	defer tx.Select(tx.db)
	tx.Select(db)
	var seen []byte // the keys of one step, end to end
	var ends []int
	for cursor := uint64(0); ; {
		seen, ends = seen[:0], ends[:0]
		cursor = tx.Scan(cursor, scanStep, func(key []byte, _ string) {
			seen = append(seen, key...)
			ends = append(ends, len(seen))
		})
		start := 0
		for _, end := range ends {
			if key := seen[start:end]; match(key) {
				keys = append(keys, bytes.Clone(key))
			}
			start = end
		}
		if cursor == 0 {
			break
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return slices.CompactFunc(keys, bytes.Equal)
}

// visitStored calls f with the committed values of a database, expired ones too, until it returns false.
func visitStored(tx *Tx, db uint8, f func(v *limit.Value) bool) {
	more := true
	tx.End()
	defer tx.Select(tx.db)
	tx.Select(db)
	for stripeIndex := range tx.ks.stripes {
		for cursor, done := uint64(0), false; more && !done; {
			cursor, done = tx.scanStripe(stripeIndex, cursor, scanStep, func(_ []byte, v *limit.Value) { more = more && f(v) })
		}
	}
}
