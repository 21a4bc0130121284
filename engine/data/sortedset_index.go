package data

import "slices"

// A sorted set is ordered by score. A large set also has an index: a second copy of all rows, ordered by member. In
// a small set, scanning for a member costs less than maintaining the index. The two thresholds differ (hysteresis),
// so that a set whose size hovers around a threshold does not keep rebuilding its index.
const (
	indexAbove    = 128 // a set with more members than this gets an index
	keepIndexFrom = 96
)

// findMember returns the row of a member of a sorted set.
func (v *Value) findMember(text []byte) (row Row, ok bool) {
	b := v.latestMemberRow(text)
	if b == nil {
		return Row{}, false
	}
	v.rows.layout.decodeRow(b, &row)
	if len(v.pending.changes) == 0 {
		return row, true
	}
	if _, stays := v.find(&row); !stays {
		return Row{}, false
	}
	return row, true
}

// latestMemberRow returns a slice that begins with the most recently written row of a member, or nil. A pending
// change may since have removed that row.
func (v *Value) latestMemberRow(text []byte) []byte {
	for _, change := range slices.Backward(v.pending.changes) {
		if b := findMemberInPage(change.b, text); b != nil {
			return b
		}
	}
	if v.index.node == nil {
		return findMemberInTree(v.rows.node, text)
	}
	if s, found := v.index.find(&Row{Text: text}); found {
		return s.page[s.at:]
	}
	return nil
}

func findMemberInTree(p *node, text []byte) []byte {
	if p == nil {
		return nil
	}
	for _, c := range p.children {
		if b := findMemberInTree(c.node, text); b != nil {
			return b
		}
	}
	return findMemberInPage(p.b, text)
}

// findMemberInPage returns the suffix of b that begins with the row of member want, or nil.
func findMemberInPage(b, want []byte) []byte {
	last := len(want) - 1
	for at := 0; at < len(b); {
		from, to := textBounds(b, at+scoreBytes)
		// Compare the last byte first, because members that are timestamps differ only at the end.
		if to-from == len(want) && (last < 0 || b[to-1] == want[last]) && string(b[from:to]) == string(want) {
			return b[at:]
		}
		at = to
	}
	return nil
}

// buildIndex builds the member index if v is a large enough sorted set. v must not have an index yet.
func (v *Value) buildIndex() {
	if v.Type == SortedSet && v.rows.n > indexAbove {
		v.index = rowTree{layout: rowLayout{score: true, order: byText}}
		v.rows.forEachPage(v.addToIndex)
	}
}

func (v *Value) addToIndex(b []byte) {
	var row Row
	for len(b) > 0 {
		rest := v.rows.layout.decodeRow(b, &row)
		s, _ := v.index.find(&row)
		v.index.insert(s, 1, b[:len(b)-len(rest)], 1)
		b = rest
	}
}

// removeFromIndex removes n rows, starting at rank, from the member index. Call it before removing them from
// v.rows.
func (v *Value) removeFromIndex(rank, n int) {
	if v.index.node == nil {
		return
	}
	if v.rows.n-n < keepIndexFrom {
		v.index = rowTree{}
		return
	}
	v.forEachRow(rank, n, func(row *Row) {
		if s, found := v.index.find(row); found {
			v.index.remove(s, 1)
		}
	})
}
