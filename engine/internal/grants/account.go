// Package grants is what a keyspace remembers of the units that were added to the calendar quota of a key: their sum
// for the running period, those that are kept beyond it, the overage that they pay for, and the IDs that make each count once.
package grants

import (
	"slices"
	"unsafe"

	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/limit"
)

// Bounds of the IDs of one key.
const (
	MaxID  = 128  // bytes; the shortest has one
	MaxIDs = 1000 // that are remembered at a time

	// Memory is how long an ID is remembered, ns. It is more than any month, so a payment provider's 30 days fit.
	Memory = 32 * 24 * 3600 * 1_000_000_000
)

// Entry is a grant whose ID is remembered.
type Entry struct {
	ID    string
	Units int64 // as it was asked for; below 0 if it takes some back
	Until int64 // unix ns
	Keep  bool
}

// Account is the limit.Object of limit.KindGrants. It has these forms:
//
//	account  the head, the number of entries, and those
//	change   the head, its time, and perhaps an entry; or 0, tagOverage and the new Overage
//	head     if it needs savedLevel: 0, tagSaved and the Saved; if it needs spendingLevel: 0, tagSpending and the Spending; then its other fields
//	entry    the ID, its flags, the amount of its units, Until
//
// A change replaces the head, and forgets the entries that have expired or are of another mark.
type Account struct {
	Head
	entries []Entry // the oldest first; copies share it, so it is replaced and never changed
	idBytes int32
	anyKept bool // among the entries
}

func init() { limit.Register(limit.KindGrants, "grants", func() limit.Object { return new(Account) }) }

// Remembered returns the entries that have not expired at now. The caller must not change them.
func (a *Account) Remembered(now int64) []Entry {
	live := a.entries
	for len(live) > 0 && live[0].Until <= now {
		live = live[1:]
	}
	return live
}

// withChange returns the account after a change, and false if that is empty or damaged.
func (a *Account) withChange(data []byte) (next Account, ok bool) {
	r := fields.Reader{Rest: data}
	next.Head = readHead(&r)
	now := r.Number(limit.MaxTime)
	var kept, added []Entry
	if next.Mark == a.Mark {
		kept = a.Remembered(now)
	}
	if len(r.Rest) > 0 {
		added = []Entry{readEntry(&r)}
	}
	next.setEntries(slices.Concat(kept, added))
	return next, !r.Bad && len(r.Rest) == 0 && len(next.entries) <= MaxIDs
}

func (a *Account) setEntries(all []Entry) {
	*a = Account{Head: a.Head, entries: all}
	for i := range all {
		a.idBytes += int32(len(all[i].ID))
		a.anyKept = a.anyKept || all[i].Keep
	}
}

// Change is that of limit.Object.
func (a *Account) Change(c *limit.Change) (ended int) {
	if overage, ok := readOverage(c.Data); ok {
		a.Overage = overage
	} else if next, ok := a.withChange(c.Data); ok {
		*a = next
	}
	return 0
}

// CanChange is that of limit.Object.
func (a *Account) CanChange(c *limit.Change) error {
	if _, ok := readOverage(c.Data); ok {
		return nil
	}
	if _, ok := a.withChange(c.Data); !ok && len(c.Data) > 0 {
		return errCorrupt
	}
	return nil
}

// Valid is that of limit.Object.
func (a *Account) Valid(p limit.Params) error {
	if p != (limit.Params{}) {
		return errCorrupt
	}
	return nil
}

// Until is that of limit.Object.
func (a *Account) Until(limit.Params) (until int64) {
	until = a.expiry()
	if n := len(a.entries); n > 0 {
		until = max(until, a.entries[n-1].Until)
	}
	return until
}

const entryBytes = int(unsafe.Sizeof(Entry{}))

// Bytes is that of limit.Object.
func (a *Account) Bytes() int {
	return int(unsafe.Sizeof(*a)) + len(a.entries)*entryBytes + int(a.idBytes)
}

// GrowBy is that of limit.Object.
func (a *Account) GrowBy(c *limit.Change) int { return entryBytes + len(c.Data) }

// CopyTo is that of limit.Object.
func (a *Account) CopyTo(dst limit.Object) { *dst.(*Account) = *a }

// Shift moves the window and the ends of the entries to another clock.
func (a *Account) Shift(window func(*limit.Params), at func(int64) int64) {
	move := func(t int64) int64 { return min(at(t), limit.MaxBan) }
	a.Window.Shift(window)
	if a.Saved.Until != 0 {
		a.Saved.Until = max(move(a.Saved.Until), 1)
		a.Saved.Ended.At = move(a.Saved.Ended.At)
	}
	if a.TracksOverage() {
		a.Since = move(a.Since)
	}
	if a.Last.Spent > 0 {
		a.Last.Since = move(a.Last.Since)
		a.Last.End = move(a.Last.End)
	}
	a.entries = slices.Clone(a.entries)
	for i := range a.entries {
		a.entries[i].Until = move(a.entries[i].Until)
	}
}
