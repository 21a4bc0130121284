package engine

import "github.com/stint-dev/stint/engine/limit"

// selectHiddenDB switches from the selected database to its hidden counterpart in the range that begins at baseDB,
// such as codec.Grants. The caller must pass the result to Select afterwards.
func (tx *Tx) selectHiddenDB(baseDB uint8) (previous uint8) {
	previous = tx.db
	tx.db += baseDB
	return previous
}

// findHidden looks up key in a hidden counterpart of the selected database. The lookup does not advance the
// keyspace's decision time, because reports read these databases without going through the Raft log.
func (tx *Tx) findHidden(baseDB uint8, key []byte) {
	db := tx.selectHiddenDB(baseDB)
	tx.b.find(tx, key, false)
	tx.Select(db)
}

// putHidden stores tx.v under the key that findHidden has just looked up. The memory limit does not apply, and it
// cannot fail.
func (tx *Tx) putHidden(baseDB uint8, key []byte) {
	db := tx.selectHiddenDB(baseDB)
	_ = tx.b.put(tx, key)
	tx.Select(db)
}

// changeHidden applies an encoded change to the object that findHidden has just looked for. The memory limit does not apply.
func (tx *Tx) changeHidden(baseDB uint8, key []byte, k limit.Kind, change []byte) {
	db := tx.selectHiddenDB(baseDB)
	tx.change = limit.Change{Data: change}
	_ = tx.changeObject(key, k, limit.Params{})
	tx.Select(db)
}

// removeHidden removes the record that findHidden has just looked for.
func (tx *Tx) removeHidden(baseDB uint8, key []byte) {
	db := tx.selectHiddenDB(baseDB)
	tx.b.remove(tx, key)
	tx.Select(db)
}
