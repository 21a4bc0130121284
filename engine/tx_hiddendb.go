package engine

import "github.com/stint-dev/stint/engine/limit"

// selectHidden selects the hidden database that belongs to the selected database, in the range that begins at first, such as
// codec.Grants. The caller must pass the result to Select afterwards.
func (tx *Tx) selectHidden(first uint8) (previous uint8) {
	previous = tx.db
	tx.db += first
	return previous
}

// findIn is find in one of the hidden databases that go with the selected one. It is no decision, because reports
// read them beside a cluster's log.
func (tx *Tx) findIn(first uint8, key []byte) {
	db := tx.selectHidden(first)
	tx.b.find(tx, key, false)
	tx.Select(db)
}

// putIn stores tx.v under the key that findIn has just looked for. It needs no memory of the keys, and cannot fail.
func (tx *Tx) putIn(first uint8, key []byte) {
	db := tx.selectHidden(first)
	_ = tx.b.put(tx, key)
	tx.Select(db)
}

// changeIn applies an encoded change to the object that findIn has just looked for. The memory limit does not apply.
func (tx *Tx) changeIn(first uint8, key []byte, k limit.Kind, change []byte) {
	db := tx.selectHidden(first)
	tx.change = limit.Change{Data: change}
	_ = tx.changeObject(key, k, limit.Params{})
	tx.Select(db)
}

// removeIn removes the record that findIn has just looked for.
func (tx *Tx) removeIn(first uint8, key []byte) {
	db := tx.selectHidden(first)
	tx.b.remove(tx, key)
	tx.Select(db)
}
