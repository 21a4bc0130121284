package engine

// findIn is find in one of the hidden databases that go with the selected one. It is no decision, because reports
// read them beside a cluster's log.
func (tx *Tx) findIn(first uint8, key []byte) {
	tx.db += first
	tx.b.find(tx, key, false)
	tx.db -= first
}

// putIn stores tx.v under the key that findIn has just looked for. It needs no memory of the keys, and cannot fail.
func (tx *Tx) putIn(first uint8, key []byte) {
	tx.db += first
	_ = tx.b.put(tx, key)
	tx.db -= first
}
