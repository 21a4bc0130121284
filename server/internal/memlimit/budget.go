package memlimit

import (
	"fmt"
	"math"
	"sync"
)

// Small is how many bytes a parser may use without checking for free memory. Ordinary files therefore load even
// when memory is full, and never wait for another parser.
const Small = 16 << 20

// largeParserMu lets only one parser at a time use more than Small, because two parsers would count on the same
// free memory.
var largeParserMu sync.Mutex

// Serving returns how many bytes a parser may use in a running server. The remaining free memory is reserved for
// garbage, requests and future keys. Keys matter because a restart must load both the keys and the parsed file.
func Serving() int64 { return Free() / ServingShare }

// ServingShare is the divisor that Serving applies to the free memory.
const ServingShare = 2

// Starting returns how many bytes a parser may use during startup, before there are clients. The remaining free
// memory is reserved for the keys and the revision that are loaded next.
func Starting() int64 { return Free() / 3 * 2 }

// Unbounded is a Budget.Room function for a document that must load regardless of its size.
func Unbounded() int64 { return math.MaxInt64 }

// Budget limits the memory of one parser, which calls Charge before it allocates. A nil Budget is unlimited.
type Budget struct {
	Room func() int64 // returns the capacity in bytes; called once, when the charges exceed Small

	charged, peak, capacity int64
	locked                  bool
}

// Charge adds bytes to the total, or refunds them if negative, and reports whether the total fits the budget. Once
// it has returned false it always does, but further charges still add to the size that Err reports. Charge may
// block until another large parser finishes.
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

// Check returns an *Error if a single allocation of the given size exceeds both Small and available().
func Check(available func() int64, bytes int64) error {
	b := Budget{Room: available}
	defer b.Close()
	b.Charge(bytes)
	return b.Err()
}

// Peak returns the highest total charge so far, in bytes.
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
