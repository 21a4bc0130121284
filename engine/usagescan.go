package engine

import (
	"bytes"
	"math"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
)

// UsageOrder identifies the order of ScanUsage, which differs between keyspaces and so between processes.
func (tx *Tx) UsageOrder() uint64 { return tx.ks.hash(nil) }

// ScanUsage calls f with the keys of the selected database that begin with prefix and may have a value, a history or
// an override. A step reads about count records.
//
// Begin with cursor 0, and continue with the result until that is 0; in between it grows evenly towards 2^64.
// f may use tx, and must not keep key.
//
// Unlike Scan, it shows no key twice, whatever is written meanwhile, because it goes by their hashes.
func (tx *Tx) ScanUsage(prefix []byte, cursor uint64, count int, f func(key []byte)) (next uint64) {
	var keys []byte // of one range, end to end
	var ends []int
	for {
		keys, ends = keys[:0], ends[:0]
		cursor = tx.scanRange(cursor, func(key []byte) bool {
			count -= 1 + len(key)/64 // long keys make large replies
			return bytes.HasPrefix(key, prefix) && tx.has(key)
		}, func(key []byte) {
			keys = append(keys, key...)
			ends = append(ends, len(keys))
		})
		start := 0
		for _, end := range ends {
			f(keys[start:end])
			start = end
		}
		if cursor == 0 || count <= 0 {
			return cursor
		}
	}
}

// scanRange shows the wanted keys of one range of hashes, under the lock of their stripe. A cursor has the stripe in
// its top bits, as a hash has, and then the 32 bits by which tables are ordered.
func (tx *Tx) scanRange(cursor uint64, wanted func(key []byte) bool, show func(key []byte)) (next uint64) {
	tx.End()
	tx.shared.walks++
	sh := tx.b.lock(tx.ks.numberOf(cursor))
	if sh == nil {
		return 0
	}
	defer tx.b.unlock(sh)
	unused := tx.ks.shift - 32
	first, last := uint32(cursor>>unused), uint32(math.MaxUint32)
	tables := make([]*table.Table, 0, 3)
	for _, db := range [...]uint8{codec.Ledgers + tx.db, tx.db, codec.Overrides} {
		if t := sh.tables[db]; t != nil {
			tables, last = append(tables, t), min(last, t.RangeEnd(first))
		}
	}
	for i, t := range tables {
		t.KeysIn(first, last, func(key []byte) {
			if !wanted(key) {
				return
			}
			for _, earlier := range tables[:i] {
				if earlier.Find(tx.ks.hash(key), key) != table.NoRef {
					return
				}
			}
			show(key)
		})
	}
	return (cursor>>unused + uint64(last-first) + 1) << unused
}
