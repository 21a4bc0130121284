package usagehistory

import (
	"slices"
	"sort"

	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/limit"
)

// A ledger is a codec.Series of its past periods, sorted by Start in seconds.

const (
	// leastOmitted is how many periods a tail must leave out. With fewer, a whole ledger and its counter take less than
	// twice the bytes of new ones, and keep the file readable for releases that know no tails.
	leastOmitted = 3
	// leastShared is the number of past periods that encode to about a KiB.
	leastShared = 32
)

// AppendTail is that of codec.Series.
func (l *Ledger) AppendTail(dst []byte, n int) ([]byte, bool) {
	omitted := len(l.past) - n
	if omitted < leastOmitted {
		return dst, false
	}
	tail := Ledger{Head: l.Head}
	tail.setPast(l.past[omitted:])
	return tail.Append(fields.Append(dst, l.past[0].Start/second)), true
}

// Splice is that of codec.Series.
func (l *Ledger) Splice(from limit.Object, oldest int64) {
	tail := from.(*Ledger)
	next := tail.Period.Start
	if len(tail.past) > 0 {
		next = tail.past[0].Start
	}
	kept := l.past[:sort.Search(len(l.past), func(i int) bool { return l.past[i].End > next })]
	for len(kept) > 0 && (kept[0].Start/second < oldest || len(kept)+len(tail.past) > int(tail.Keep)) {
		kept = kept[1:]
	}
	if len(kept) < len(l.past) || len(tail.past) > 0 { // most tails are only a head
		l.setPast(slices.Concat(kept, tail.past))
	}
	l.Head = tail.Head
}

// Share is for limit.Value's. Without it, a snapshot or a backup would hold the stored form of each history that is
// used before its turn, which can fill the memory.
func (l *Ledger) Share() (limit.Object, bool) {
	if len(l.past) < leastShared {
		return nil, false
	}
	copied := *l
	return &copied, true
}
