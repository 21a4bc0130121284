package grants

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/limit"
)

// Account implements codec.Series. The list is its entries, and the sort key is Until.

// minEntriesToShare is the size from which Share treats an account as large. That many entries encode to about 1
// KiB.
const minEntriesToShare = 32

// ChangeTail implements codec.Series.
func (a *Account) ChangeTail(c *limit.Change, n int) int {
	a.Change(c)
	if hasFormatTag(c.Data, tagOverage) {
		return n
	}
	return min(n+1, len(a.entries)) // a change adds at most one entry
}

// AppendTail implements codec.Series. Splice uses the expiry time of the tail's first entry to find where the tail
// belongs. The tail therefore must not be empty, and must include every entry with that expiry time.
func (a *Account) AppendTail(dst []byte, n int) ([]byte, bool) {
	omitted := len(a.entries) - max(n, 1)
	for omitted > 0 && a.entries[omitted-1].Until == a.entries[omitted].Until {
		omitted--
	}
	sorted := slices.IsSortedFunc(a.entries, func(x, y Entry) int { return cmp.Compare(x.Until, y.Until) })
	if omitted <= 0 || !sorted {
		return dst, false
	}
	tail := Account{Head: a.Head, entries: a.entries[omitted:], anyKept: a.anyKept}
	return tail.Append(fields.Append(dst, a.entries[0].Until)), true
}

// Splice implements codec.Series.
func (a *Account) Splice(from limit.Object, oldest int64) {
	tail := from.(*Account)
	all := make([]Entry, 0, len(a.entries)+len(tail.entries))
	for _, e := range a.entries {
		if len(tail.entries) > 0 && e.Until >= oldest && e.Until < tail.entries[0].Until {
			all = append(all, e)
		}
	}
	all = append(all, tail.entries...)
	a.Head = tail.Head
	a.setEntries(all[max(len(all)-MaxIDs, 0):])
}

// Share implements limit.Value.Share. It returns a shallow copy of a large account, or false for a small one.
func (a *Account) Share() (limit.Object, bool) {
	if len(a.entries) < minEntriesToShare {
		return nil, false
	}
	copied := *a
	return &copied, true
}
