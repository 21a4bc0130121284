package engine

import "fmt"

// A transaction has a cursor: a backing writes to the record that it has found last, and does not look the key up again. A
// lookup between the read and the write, such as of the key's grants, would send the write to the wrong record.

// checkCursor, unless empty, makes such a write panic, at the cost of a second hash of the key. The tests of this package set
// it, and make test and make sim have the linker set it for other packages, including the simulation.
var checkCursor string

// assertCursorAt precedes each write. foundHash is the hash of the key that the backing has found last.
func (tx *Tx) assertCursorAt(key []byte, foundHash uint64) {
	if checkCursor != "" { // this part is inlined
		tx.compareCursor(key, foundHash)
	}
}

func (tx *Tx) compareCursor(key []byte, foundHash uint64) {
	if tx.db != tx.foundDB || tx.ks.hash(key) != foundHash {
		panic(fmt.Sprintf("engine: a write to %q in database %d follows the lookup of another record, in database %d", string(key), tx.db, tx.foundDB))
	}
}
