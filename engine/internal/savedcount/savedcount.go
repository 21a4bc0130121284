// Package savedcount is the record of the counts that a key had in the calendar windows which it has left early.
package savedcount

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/limit"
)

const (
	version  = 1 // no digit, so a record is never stored as a number
	secondNs = 1_000_000_000

	// maxCounts has room for the four periods, and for as many billing days or zones.
	maxCounts = 8
)

// Usage is what a counter held.
type Usage struct {
	Allowance int64 // of its last check
	Used      int64
	Covered   int64 // the part of Used that is no overage
	Debt      int64 // the overage, unless the key's grants have taken that over
}

// Count is the usage in one window.
type Count struct {
	In   grants.Window
	Next grants.Window // that it was converted to
	Usage
}

// appliesToWindow reports whether a key in window w has returned. The billing day or the zone may have changed while it was
// away. But a count that has already moved to another day or zone must not count there again.
func (c *Count) appliesToWindow(w grants.Window, now int64) bool {
	return c.In.Matches(w) || (!c.In.HasPeriodOf(c.Next) && c.In.CarriesInto(w, now))
}

// Counts are those of one key. The stored form is the version, and for each count its four bounds in seconds and its Usage.
type Counts []Count

// Decode appends the counts of a record that have not ended at now, up to any damage.
func Decode(dst Counts, record []byte, now int64) Counts {
	const maxUsed = 2 * limit.MaxUnits
	r := fields.Reader{Rest: record}
	if r.Number(version) != version {
		return dst
	}
	for n := 0; len(r.Rest) > 0 && n < maxCounts; n++ {
		c := Count{In: readWindow(&r), Next: readWindow(&r)}
		c.Allowance = r.Number(limit.MaxUnits)
		c.Used = r.Number(maxUsed)
		c.Covered = r.Number(c.Used)
		c.Debt = r.Number(c.Used - c.Covered)
		if !r.Bad && now < c.In.End {
			dst = append(dst, c)
		}
	}
	return dst
}

func readWindow(r *fields.Reader) grants.Window {
	const latest = limit.MaxBan / secondNs
	return grants.Window{Start: r.Number(latest) * secondNs, End: r.Number(latest) * secondNs}
}

// Append appends the stored form.
func (all Counts) Append(dst []byte) []byte {
	dst = append(dst, version)
	for _, c := range all {
		dst = fields.Append(dst, c.In.Start/secondNs, c.In.End/secondNs, c.Next.Start/secondNs, c.Next.End/secondNs)
		dst = fields.Append(dst, c.Allowance, c.Used, c.Covered, c.Debt)
	}
	return dst
}

// Until returns when the last window ends, unix ns, or 0.
func (all Counts) Until() (until int64) {
	for _, c := range all {
		until = max(until, c.In.End)
	}
	return until
}

// HighestBeyond returns the highest count of a longer period than that of w, or 0.
func (all Counts) HighestBeyond(w grants.Window) (used int64) {
	for _, c := range all {
		if w.IsShorter(c.In) {
			used = max(used, c.Used)
		}
	}
	return used
}

// Add adds a count. If there are too many, the one that ends first makes room.
func (all Counts) Add(c Count) Counts {
	if len(all) == maxCounts {
		slices.SortStableFunc(all, func(a, b Count) int { return cmp.Compare(b.In.End, a.In.End) })
		all = all[:maxCounts-1]
	}
	return append(all, c)
}

// Find returns what a key in window w has used at least.
func (all Counts) Find(w grants.Window, now int64) (u Usage, found bool) {
	for _, c := range all {
		if c.appliesToWindow(w, now) {
			u = Usage{Allowance: c.Allowance, Used: max(u.Used, c.Used), Covered: max(u.Covered, c.Covered), Debt: max(u.Debt, c.Debt)}
			found = true
		}
	}
	return u, found
}

// ContinueIn reports whether a counter in the window from began with all the counts that Find has for w.
func (all Counts) ContinueIn(from, w grants.Window, now int64) bool {
	return !slices.ContainsFunc(all, func(c Count) bool { return c.appliesToWindow(w, now) && !c.Next.Matches(from) })
}

// HandOver says that the counter in window w now has what Find has returned, so that a refund can lower it again.
func (all Counts) HandOver(w grants.Window, now int64) Counts {
	for i := range all {
		if all[i].appliesToWindow(w, now) {
			all[i].Next = w
		}
	}
	return slices.DeleteFunc(all, func(c Count) bool { return c.In.Matches(w) })
}

// Shift moves the windows to another clock.
func (all Counts) Shift(move func(*limit.Params)) {
	for i := range all {
		all[i].In.Shift(move)
		all[i].Next.Shift(move)
	}
}

// versionWithEnd begins a record that has an OverrideEnd. Its two times follow, and then a record of version 1.
const versionWithEnd = 2

// OverrideEnd is the end of a temporary override with another calendar. The zero value is none.
type OverrideEnd struct {
	At    int64 // the last instant of the override, unix ns
	Until int64 // when the override's window of that instant ends, unix ns
}

// Append appends the beginning of a record, which Counts.Append completes.
func (e OverrideEnd) Append(dst []byte) []byte {
	if e == (OverrideEnd{}) {
		return dst
	}
	return fields.Append(append(dst, versionWithEnd), e.At, e.Until)
}

// CutOverrideEnd returns the OverrideEnd of a record unless its window is over at now, and the rest for Decode.
func CutOverrideEnd(record []byte, now int64) (end OverrideEnd, counts []byte) {
	if len(record) == 0 || record[0] != versionWithEnd {
		return OverrideEnd{}, record
	}
	r := fields.Reader{Rest: record[1:]}
	end = OverrideEnd{At: r.Number(limit.MaxBan), Until: r.Number(limit.MaxBan)}
	switch {
	case r.Bad:
		return OverrideEnd{}, nil
	case end.Until <= now:
		return OverrideEnd{}, r.Rest
	}
	return end, r.Rest
}
