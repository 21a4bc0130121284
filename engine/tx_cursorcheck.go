package engine

import "fmt"

// A transaction has an implicit cursor: a write goes to the record that was looked up last, without a new lookup.
// Any other lookup between the read and the write, for example of the key's grants, would send the write to the
// wrong record.

// checkCursor, if not empty, makes a write panic unless its key is the last one looked up. This costs a second hash
// of the key. This package's tests set the variable directly. "make test" and "make sim" set it with a linker flag
// for other packages, including the simulation.
var checkCursor string

// assertCursorAt panics if checkCursor is set and key is not the last key looked up. foundHash is the hash of that
// last key.
func (tx *Tx) assertCursorAt(key []byte, foundHash uint64) {
	if checkCursor != "" { // split from compareCursor so that this check is inlined
		tx.compareCursor(key, foundHash)
	}
}

func (tx *Tx) compareCursor(key []byte, foundHash uint64) {
	if tx.db != tx.foundDB || tx.ks.hash(key) != foundHash {
		panic(fmt.Sprintf("engine: a write to %q in database %d follows the lookup of another record, in database %d", string(key), tx.db, tx.foundDB))
	}
}
