package memlimit

import (
	"fmt"
	"math"
	"sync"
)

// Small is how many bytes a parser may take without asking. Ordinary files then load at full memory, and never wait.
const Small = 16 << 20

// largeParserMu is held by the one parser that has more than Small, because two would count on the same free memory.
var largeParserMu sync.Mutex

// Serving returns the bytes that a parser may take in a running server. The rest is for garbage, for requests, and for
// the keys that come later: a restart must load both them and the file.
func Serving() int64 { return Free() / ServingShare }

// ServingShare is the divisor of Serving.
const ServingShare = 2

// Starting is Serving for a server that has no clients yet. The rest is for the keys and the revision that it loads next.
func Starting() int64 { return Free() / 3 * 2 }

// Unbounded is the room for a document that must load whatever its size.
func Unbounded() int64 { return math.MaxInt64 }

// Budget is the memory of one parser, which charges it before it allocates. A nil Budget allows everything.
type Budget struct {
	Room func() int64 // bytes; called once, when the charges exceed Small

	charged, peak, capacity int64
	locked                  bool
}

// Charge adds bytes, or refunds them if they are negative, and reports whether they fit. After false it stays false,
// but further charges still add to the size that Err names. It may wait for another parser.
func (b *Budget) Charge(bytes int64) bool {
	if b == nil {
		return true
	}
	b.charged += bytes
	b.peak = max(b.peak, b.charged)
	if b.peak <= Small {
		return true
	}
	if b.capacity == 0 {
		largeParserMu.Lock()
		b.locked, b.capacity = true, max(b.Room(), Small)
	}
	return b.peak <= b.capacity
}

// Close lets the next large parser begin.
func (b *Budget) Close() {
	if b != nil && b.locked {
		b.locked = false
		largeParserMu.Unlock()
	}
}

// Charged returns the sum of the charges and refunds.
func (b *Budget) Charged() int64 {
	if b == nil {
		return 0
	}
	return b.charged
}

// Check returns an *Error unless one allocation of so many bytes fits into room.
func Check(available func() int64, bytes int64) error {
	b := Budget{Room: available}
	defer b.Close()
	b.Charge(bytes)
	return b.Err()
}

// Peak returns the most bytes that were charged at a time.
func (b *Budget) Peak() int64 { return b.peak }

// Err returns an *Error if a charge did not fit.
func (b *Budget) Err() error {
	if b == nil || b.peak <= max(b.capacity, Small) {
		return nil
	}
	return &Error{Need: b.peak, Room: b.capacity}
}

// Error says that a file does not fit into memory. Both sizes are in bytes.
type Error struct{ Need, Room int64 }

func (e *Error) Error() string {
	const mebibyte = 1 << 20
	return fmt.Sprintf("loading takes at least %d MiB of memory, and there is room for %d MiB: raise the memory cap of the server (or GOMEMLIMIT), or shorten the file",
		(e.Need+mebibyte-1)/mebibyte, e.Room/mebibyte)
}
