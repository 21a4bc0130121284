// Package savedcount preserves a key's usage when an edit interrupts its calendar window, for example by changing a
// monthly quota to a daily one. The usage is restored if the key returns to that window before the window ends.
package savedcount

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/limit"
)

const (
	version  = 1 // first byte of encoded Counts; not an ASCII digit, so that they are never stored as an integer
	secondNs = 1_000_000_000

	// maxCounts allows one count each for day, week, month and year, and four more for other billing days or zones.
	maxCounts = 8
)

// Usage is the saved state of a counter.
type Usage struct {
	Allowance int64 // the allowance at the counter's last check
	Used      int64
	Covered   int64 // the part of Used that was within the allowance
	Debt      int64 // the overage, unless the key's grants account tracks it
}

// Count is the usage in one window.
type Count struct {
	In   grants.Window
	Next grants.Window // the window that the counter was converted to
	Usage
}

// appliesToWindow reports whether the saved count c applies to a key that is now in window w. It does if w is c.In.
// It also does if w differs only in billing day or time zone, and the count would carry over into w. The second
// case excludes counts that were already converted to another day or zone, because they would count twice.
func (c *Count) appliesToWindow(w grants.Window, now int64) bool {
	return c.In.Matches(w) || (!c.In.HasPeriodOf(c.Next) && c.In.CarriesInto(w, now))
}

// Counts holds the saved counts of one key. The encoding is a version byte followed by each Count: the bounds of
// Count.In and Count.Next in unix seconds, then Count.Usage.
type Counts []Count

// Decode appends to dst the counts in record whose windows have not ended at now. It stops at the first corrupt
// count.
func Decode(dst Counts, record []byte, now int64) Counts {
	const maxUsed = 2 * limit.MaxUnits
	r := fields.Reader{Rest: record}
	if r.Number(version) != version {
		return dst
	}
	for n := 0; len(r.Rest) > 0 && n < maxCounts; n++ {
		c := Count{
			In:        readWindow(&r),
			Next:      readWindow(&r),
			Allowance: r.Number(limit.MaxUnits),
			Used:      r.Number(maxUsed),
		}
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

// Append appends the encoded counts to dst.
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

// HighestBeyond returns the highest Used among the counts whose period is longer than w's, or 0.
func (all Counts) HighestBeyond(w grants.Window) (used int64) {
	for _, c := range all {
		if w.IsShorter(c.In) {
			used = max(used, c.Used)
		}
	}
	return used
}

// Add appends c. If there are already maxCounts counts, it drops the one that ends first.
func (all Counts) Add(c Count) Counts {
	if len(all) == maxCounts {
		slices.SortStableFunc(all, func(a, b Count) int { return cmp.Compare(b.In.End, a.In.End) })
		all = all[:maxCounts-1]
	}
	return append(all, c)
}

// Find returns a lower bound on the key's usage in window w: the maximum of the saved counts that apply to w.
func (all Counts) Find(w grants.Window, now int64) (u Usage, found bool) {
	for _, c := range all {
		if c.appliesToWindow(w, now) {
			u = Usage{Allowance: c.Allowance, Used: max(u.Used, c.Used), Covered: max(u.Covered, c.Covered), Debt: max(u.Debt, c.Debt)}
			found = true
		}
	}
	return u, found
}

// ContinueIn reports whether every saved count that applies to w was carried over into the key's current counter.
// The parameter from is that counter's window.
func (all Counts) ContinueIn(from, w grants.Window, now int64) bool {
	return !slices.ContainsFunc(all, func(c Count) bool { return c.appliesToWindow(w, now) && !c.Next.Matches(from) })
}

// HandOver records that the counter for window w now includes the usage returned by Find. It drops the saved count
// for w, so that a refund can lower the usage again.
func (all Counts) HandOver(w grants.Window, now int64) Counts {
	for i := range all {
		if all[i].appliesToWindow(w, now) {
			all[i].Next = w
		}
	}
	return slices.DeleteFunc(all, func(c Count) bool { return c.In.Matches(w) })
}

// Shift converts the windows' bounds to another clock, using move.
func (all Counts) Shift(move func(*limit.Params)) {
	for i := range all {
		all[i].In.Shift(move)
		all[i].Next.Shift(move)
	}
}

// versionWithEnd is the first byte of a record with an OverrideEnd. It is followed by At, Until and a version 1
// record.
const versionWithEnd = 2

// OverrideEnd records the end of a temporary override that gave the key a different calendar. The zero value means
// that there is no such override.
type OverrideEnd struct {
	At    int64 // the last instant of the override, unix ns
	Until int64 // end of the override's calendar window that contains At, unix ns
}

// Append appends e as the prefix of a record, unless e is zero. Counts.Append must follow.
func (e OverrideEnd) Append(dst []byte) []byte {
	if e == (OverrideEnd{}) {
		return dst
	}
	return fields.Append(append(dst, versionWithEnd), e.At, e.Until)
}

// CutOverrideEnd splits a record into its OverrideEnd and the counts to pass to Decode. end is zero if the record
// has none, or if end.Until has passed at now.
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
