// Package grants is what a keyspace remembers of the units that were added to the calendar quota of a key: their sum
// for the running period, and the IDs that make each count once.
package grants

import (
	"fmt"
	"math"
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

// Head is an account without its IDs.
type Head struct {
	Mark       int64 // the Overrides of the policy that it is for
	Start, End int64 // of the window in which Units count, unix ns
	Units      int64 // 0 … limit.MaxUnits
	Count      int64 // of the grants that have added to Units; 0 if that is
}

// Entry is a grant whose ID is remembered.
type Entry struct {
	ID    string
	Units int64 // as it was asked for; below 0 if it takes some back
	Until int64 // unix ns
}

// Account is the limit.Object of limit.KindGrants. It has these forms:
//
//	account  the head, the number of entries, and those
//	change   the head, its time, and perhaps an entry
//	entry    the ID, 1 if the units are negative, their amount, Until
//
// A change replaces the head, and forgets the entries that have expired or are of another mark.
type Account struct {
	Head
	entries []Entry // the oldest first; copies share it, so it is replaced and never changed
	idBytes int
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

// AppendChange appends the Data of a limit.Change at now. added may be nil.
func (h *Head) AppendChange(dst []byte, now int64, added *Entry) []byte {
	dst = fields.Append(h.append(dst), now)
	if added != nil {
		dst = added.append(dst)
	}
	return dst
}

func (h *Head) append(dst []byte) []byte {
	return fields.Append(dst, h.Mark, h.Start, h.End, h.Units, h.Count)
}

func (e *Entry) append(dst []byte) []byte {
	negative, amount := int64(0), e.Units
	if amount < 0 {
		negative, amount = 1, -amount
	}
	return fields.Append(fields.AppendText(dst, e.ID), negative, amount, e.Until)
}

func readHead(r *fields.Reader) Head {
	return Head{
		Mark: r.Number(math.MaxInt64), Start: r.Number(limit.MaxBan), End: r.Number(limit.MaxBan),
		Units: r.Number(limit.MaxUnits), Count: r.Number(limit.MaxUnits),
	}
}

func readEntry(r *fields.Reader) Entry {
	e := Entry{ID: string(r.Text(MaxID))}
	sign := 1 - 2*r.Number(1)
	e.Units, e.Until = sign*r.Number(limit.MaxUnits), r.Number(limit.MaxBan)
	r.Bad = r.Bad || e.ID == "" || e.Units == 0
	return e
}

// changed returns the account after a change, and false if that is empty or damaged.
func (a *Account) changed(data []byte) (next Account, ok bool) {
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
	a.entries, a.idBytes = all, 0
	for i := range all {
		a.idBytes += len(all[i].ID)
	}
}

// Change is that of limit.Object.
func (a *Account) Change(c *limit.Change) (ended int) {
	if next, ok := a.changed(c.Data); ok {
		*a = next
	}
	return 0
}

var errDamaged = fmt.Errorf("%w: the grants of a key are cut short, or a number is out of range", limit.ErrDamaged)

// CanChange is that of limit.Object.
func (a *Account) CanChange(c *limit.Change) error {
	if _, ok := a.changed(c.Data); !ok && len(c.Data) > 0 {
		return errDamaged
	}
	return nil
}

// Append is that of limit.Object.
func (a *Account) Append(dst []byte) []byte {
	dst = fields.Append(a.Head.append(dst), int64(len(a.entries)))
	for i := range a.entries {
		dst = a.entries[i].append(dst)
	}
	return dst
}

// Decode is that of limit.Object.
func (a *Account) Decode(b []byte) (rest []byte, err error) {
	const shortestEntry = 5
	r := fields.Reader{Rest: b}
	*a = Account{Head: readHead(&r)}
	all := make([]Entry, r.Number(min(MaxIDs, int64(len(r.Rest)/shortestEntry))))
	for i := range all {
		all[i] = readEntry(&r)
	}
	if r.Bad {
		return nil, errDamaged
	}
	a.setEntries(all)
	return r.Rest, nil
}

// Valid is that of limit.Object.
func (a *Account) Valid(p limit.Params) error {
	if p != (limit.Params{}) {
		return errDamaged
	}
	return nil
}

// Until is that of limit.Object.
func (a *Account) Until(limit.Params) (until int64) {
	if a.Units > 0 {
		until = a.End
	}
	if n := len(a.entries); n > 0 {
		until = max(until, a.entries[n-1].Until)
	}
	return until
}

const entryBytes = int(unsafe.Sizeof(Entry{}))

// Bytes is that of limit.Object.
func (a *Account) Bytes() int { return int(unsafe.Sizeof(*a)) + len(a.entries)*entryBytes + a.idBytes }

// GrowBy is that of limit.Object.
func (a *Account) GrowBy(c *limit.Change) int { return entryBytes + len(c.Data) }

// CopyTo is that of limit.Object.
func (a *Account) CopyTo(dst limit.Object) { *dst.(*Account) = *a }

// Shift moves the window and the ends of the entries to another clock.
func (a *Account) Shift(window func(*limit.Params), at func(int64) int64) {
	w := limit.Params{B: a.Start, C: a.End}
	window(&w)
	a.Start, a.End, a.entries = w.B, w.C, slices.Clone(a.entries)
	for i := range a.entries {
		a.entries[i].Until = min(at(a.entries[i].Until), limit.MaxBan)
	}
}
