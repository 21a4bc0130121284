package grants

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/limit"
)

// An account is a codec.Series of its entries, sorted by Until.

// minEntriesToShare is the number of entries that encode to about a KiB.
const minEntriesToShare = 32

// ChangeTail is that of codec.Series.
func (a *Account) ChangeTail(c *limit.Change, n int) int {
	a.Change(c)
	if hasFormatTag(c.Data, tagOverage) {
		return n
	}
	return min(n+1, len(a.entries)) // a change adds at most one
}

// AppendTail is that of codec.Series. Splice finds the place of a tail by the Until of its first entry, so a tail is
// never empty, and has all entries of that instant.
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

// Splice is that of codec.Series.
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

// Share is for limit.Value's.
func (a *Account) Share() (limit.Object, bool) {
	if len(a.entries) < minEntriesToShare {
		return nil, false
	}
	copied := *a
	return &copied, true
}
