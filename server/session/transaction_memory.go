package session

import "sync/atomic"

// Bounds of the keys, commands and replies that transactions hold before they run, in bytes.
const (
	maxHeld    = 64 << 20  // one transaction
	maxAllHeld = 128 << 20 // all of this process
	// freeHeld of each transaction does not count towards maxAllHeld, so that large ones cannot stop those of
	// limiters.
	freeHeld = 16 << 10
)

const (
	errHeld    = "ERR the transaction has more than 64 MiB of keys and commands"
	errAllHeld = "OOM all open transactions together hold 128 MiB: try again, or queue less"
)

var allHeld atomic.Int64

// hold counts memory before it is allocated. If that is too much, it counts nothing and returns the error.
func (t *transaction) hold(bytes int) (refusal string) {
	if t.bytes+bytes > maxHeld {
		return errHeld
	}
	if shared := int64(min(bytes, t.bytes+bytes-freeHeld)); shared > 0 && allHeld.Add(shared) > maxAllHeld {
		allHeld.Add(-shared)
		return errAllHeld
	}
	t.bytes += bytes
	return ""
}

// release undoes all calls of hold.
func (t *transaction) release() {
	if t.bytes > freeHeld {
		allHeld.Add(int64(freeHeld - t.bytes))
	}
	t.bytes = 0
}

// sizeOf returns the bytes of words, with an overhead for each.
func sizeOf(words [][]byte, overhead int) (bytes int) {
	for _, w := range words {
		bytes += len(w) + overhead
	}
	return bytes
}
