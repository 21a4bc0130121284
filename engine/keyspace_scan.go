package engine

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// Count returns the number of unexpired keys in the selected database. A direct transaction locks one stripe at a
// time, so its result is approximate under concurrent writes.
func (tx *Tx) Count() int64 {
	n := int64(0)
	view, ok := tx.beginScan()
	if !ok || tx.scanIfSlotsMoving(func([]byte, string) { n++ }) {
		return n
	}
	view.eachTable(func(t *table.Table) { n += int64(t.CountLive(tx.now)) })
	view.eachAddedOrRemoved(func(_ []byte, added *limit.Value) {
		if added != nil {
			n++
		} else {
			n--
		}
	})
	return n
}

// RandomKey returns a uniformly chosen unexpired key of the selected database, or nil if there is none. intN must
// return a random number from 0 to n-1.
func (tx *Tx) RandomKey(intN func(n int) int) (key []byte) {
	total := 0
	sample := func(k []byte, _ string) {
		total++
		if intN(total) == 0 {
			key = append(key[:0], k...)
		}
	}
	view, ok := tx.beginScan()
	if !ok || tx.scanIfSlotsMoving(sample) {
		return key
	}
	view.eachTable(func(t *table.Table) {
		// Reservoir sampling, a stripe at a time.
		if live := t.CountLive(tx.now); live > 0 {
			total += live
			if n := intN(total); n < live {
				key = append(key[:0], t.NthLive(tx.now, n)...)
			}
		}
	})
	view.eachAddedOrRemoved(func(k []byte, added *limit.Value) {
		if added != nil {
			sample(k, "")
		}
	})
	if v := view.pendingValue(key); v != nil && v.Expiry() <= tx.now {
		// A pending write has deleted the chosen key, so choose again the slow way.
		key, total = nil, 0
		tx.scanAll(sample)
	}
	return key
}

// scanAll calls f for each key of the selected database, as Scan does.
func (tx *Tx) scanAll(f func(key []byte, typeName string)) {
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		cursor = tx.Scan(cursor, scanStep, f)
	}
}

// cursorBits is the number of low bits of a Scan cursor that hold the position in a table. The higher bits hold the
// stripe index.
const cursorBits = 40

// scanStep is the number of table slots read per lock acquisition. scanSlots is the number of slots that one Scan
// call may read when count is small, which takes a fraction of a millisecond.
const (
	scanStep  = 256
	scanSlots = 16384
)

// Scan iterates over the selected database incrementally. Start with cursor 0, and pass the returned cursor until
// it is 0 again. Each call passes about count unexpired keys to f, or fewer if the tables are sparse. f must not
// retain key or use tx. An invalid cursor resumes at an arbitrary position or ends the iteration.
//
// A key that exists throughout the iteration is visited at least once, unless its record moves because the key changes
// its kind or gains a ban or a stored overage. Keys added or removed meanwhile may be missed too. ScanUsage iterates
// in hash order, and is not affected by such moves.
func (tx *Tx) Scan(cursor uint64, count int, f func(key []byte, typeName string)) (next uint64) {
	view, ok := tx.beginScan()
	if !ok {
		return 0
	}
	if cursor == 0 {
		// Keys that pending writes create have no position yet. They come first, because the next call may follow
		// their commit, which can put them behind the cursor.
		view.eachAddedOrRemoved(func(key []byte, added *limit.Value) {
			if added != nil && tx.ownsKey(key) {
				f(key, typeName(added))
			}
		})
	}
	if view.flushed {
		return 0
	}
	left := max(count, 1)
	visit := func(key []byte, v *limit.Value) {
		tx.shared.scanned++
		if v.Expiry() <= tx.now || !tx.ownsKey(key) {
			return
		}
		if pending := view.pendingValue(key); pending != nil {
			if pending.Expiry() <= tx.now {
				return
			}
			v = pending
		}
		f(key, typeName(v))
		left--
	}
	// Bound the number of slots read, so that the call also returns promptly if most slots are empty.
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

// scanStripe reads a few slots of one stripe's committed table.
func (tx *Tx) scanStripe(i int, at uint64, steps int, visit func([]byte, *limit.Value)) (next uint64, done bool) {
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

// matchingKeys returns sorted copies of the keys in db for which match returns true.
func (tx *Tx) matchingKeys(db uint8, match func(key []byte) bool) (keys [][]byte) {
	defer tx.Select(tx.db)
	tx.Select(db)
	var seen []byte // the keys of one Scan call, concatenated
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
	tx.shared.walks++
	tx.End()
	defer tx.Select(tx.db)
	tx.Select(db)
	for stripeIndex := range tx.ks.stripes {
		for cursor, done := uint64(0), false; more && !done; {
			cursor, done = tx.scanStripe(stripeIndex, cursor, scanStep, func(_ []byte, v *limit.Value) { more = more && f(v) })
		}
	}
}
