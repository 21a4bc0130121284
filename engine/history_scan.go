package engine

import (
	"bytes"
	"math"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
)

// UsageOrder returns a fingerprint of the order in which ScanUsage visits keys. The order differs between
// keyspaces, and so between processes.
func (tx *Tx) UsageOrder() uint64 { return tx.ks.hash(nil) }

// ScanUsage calls f with the keys of the selected database that begin with prefix and may have a value, a history,
// grants, a saved count or an override. A step reads about count records.
//
// Start with cursor 0, and pass the returned cursor until it is 0 again. The cursor grows evenly towards 2^64, so
// it also measures progress. f may use tx, and must not keep key.
//
// Unlike Scan, it never visits a key twice, even with concurrent writes, because it iterates in hash order.
func (tx *Tx) ScanUsage(prefix []byte, cursor uint64, count int, f func(key []byte)) (next uint64) {
	return tx.scanUsage([]uint8{tx.db}, prefix, cursor, count, func(_ uint8, key []byte) { f(key) })
}

// ScanAllUsage is like ScanUsage, but also visits keys in other databases that have a value, a history, grants or a
// saved count. It calls f with the key's database selected.
func ScanAllUsage(tx *Tx, prefix []byte, cursor uint64, count int, f func(db uint8, key []byte)) (next uint64) {
	dbs := []uint8{tx.db}
	for db := range uint8(Databases) {
		if db != tx.db {
			dbs = append(dbs, db)
		}
	}
	return tx.scanUsage(dbs, prefix, cursor, count, f)
}

// scanUsage implements ScanUsage for several databases. Overrides belong to no database, and are reported as keys
// of dbs[0].
func (tx *Tx) scanUsage(dbs []uint8, prefix []byte, cursor uint64, count int, f func(db uint8, key []byte)) (next uint64) {
	type found struct {
		end int // end offset of the key in keys
		db  uint8
	}
	defer tx.Select(tx.db)
	var keys []byte // the keys of one hash range, concatenated
	var all []found
	for {
		keys, all = keys[:0], all[:0]
		cursor = tx.scanRange(dbs, cursor, func(key []byte) bool {
			count -= 1 + len(key)/64 // a long key counts as several, to bound the size of the reply
			return bytes.HasPrefix(key, prefix) && tx.ownsKey(key)
		}, func(db uint8, key []byte) {
			keys = append(keys, key...)
			all = append(all, found{len(keys), db})
		})
		start := 0
		for _, one := range all {
			tx.Select(one.db)
			f(one.db, keys[start:one.end])
			start = one.end
		}
		if cursor == 0 || count <= 0 {
			return cursor
		}
	}
}

// scanRange calls show for the wanted keys in one range of hashes, while holding their stripe's lock. Like a hash,
// the cursor has the stripe index in its top bits. The next 32 bits are the hash bits by which tables are ordered.
func (tx *Tx) scanRange(dbs []uint8, cursor uint64, wanted func(key []byte) bool, show func(db uint8, key []byte)) (next uint64) {
	tx.End()
	tx.shared.walks++
	st := tx.b.lockStripe(tx.ks.stripeIndexOf(cursor))
	if st == nil {
		return 0
	}
	defer tx.b.unlockStripe(st)
	unused := tx.ks.shift - 32
	first, last := uint32(cursor>>unused), uint32(math.MaxUint32)
	type source struct {
		*table.Table
		db uint8 // the client-visible database that the table belongs to
	}
	sources := make([]source, 0, 5)
	add := func(t *table.Table, db uint8) {
		if t != nil {
			sources, last = append(sources, source{t, db}), min(last, t.RangeEnd(first))
		}
	}
	for _, db := range dbs {
		add(st.tables[codec.Ledgers+db], db)
		add(st.tables[db], db)
		add(st.tables[codec.Grants+db], db)
		add(st.tables[codec.Saved+db], db)
	}
	add(st.tables[codec.Overrides], dbs[0])
	for i, from := range sources {
		from.KeysIn(first, last, func(key []byte) {
			if !wanted(key) {
				return
			}
			for _, earlier := range sources[:i] {
				if earlier.db == from.db && earlier.Find(tx.ks.hash(key), key) != table.NoRef {
					return
				}
			}
			show(from.db, key)
		})
	}
	return (cursor>>unused + uint64(last-first) + 1) << unused
}
