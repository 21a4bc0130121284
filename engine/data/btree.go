package data

import (
	"bytes"
	"slices"
	"sync/atomic"
)

// rowTree is a sequence of rows in a counted, copy-on-write B+ tree. A copy shares the root, and its first change
// to a page copies the path to it, so a transaction costs O(log n).
type rowTree struct {
	layout  rowLayout
	subtree        // without a node if there are no rows
	size    int    // of all pages, in bytes
	gen     uint64 // of the nodes that this one alone has

	// Reused by open, so that small values need no allocation. single is never below another node.
	single *node
	spare  []byte
}

// subtree is a node and the number of rows in or below it, which is never 0.
type subtree struct {
	*node
	n int
}

// node is a page of rows, or an inner node. All pages are at the same depth.
type node struct {
	b        []byte
	children []subtree // nil: it is a page
	gen      uint64
	digest   atomic.Uint64 // cached by readers, who may share the node; 0: unknown
}

// A page with several rows is split above pageBytes, an inner node above 2*fanout children. Neighbours are merged
// when they fit into half of that.
const (
	pageBytes = 1 << 10
	fanout    = 12
)

// lastGeneration numbers those who may change a node. Nobody has era 0, so nobody changes bytes that were lent.
var lastGeneration atomic.Uint64

// position is a place between two rows. It is valid until they change.
type position struct {
	page []byte
	at   int // bytes before it in the page
	rank int // rows before it
}

// initFromBytes makes r the rows in b, which it uses until it changes.
func (r *rowTree) initFromBytes(s rowLayout, b []byte) {
	if r.single == nil {
		r.single, r.spare = new(node), make([]byte, 0, pageBytes)
	}
	*r.single = node{}
	r.layout, r.subtree, r.size = s, subtree{}, len(b)
	switch {
	case len(b) > pageBytes:
		r.copyFromBytes(s, b)
	case len(b) > 0:
		r.single.b = b
		r.subtree = subtree{r.single, s.countRows(b)}
	}
}

// copyFromBytes makes r a copy of the rows in b, which must not be empty.
func (r *rowTree) copyFromBytes(s rowLayout, b []byte) {
	r.layout, r.size = s, len(b)
	r.setRoot(r.splitIntoPages(b, true))
}

// borrowFrom makes r equal to rows that do not change while it is used.
func (r *rowTree) borrowFrom(from *rowTree) {
	r.layout, r.subtree, r.size, r.gen = from.layout, from.subtree, from.size, 0
}

// cloneShared returns a copy. Both copy a node before they change it.
func (r *rowTree) cloneShared() (c rowTree) {
	c.borrowFrom(r)
	if r.node != nil && r.node == r.single {
		c.node = &node{b: slices.Clone(r.b)}
	}
	r.gen = 0
	return c
}

// childAtRank returns the child with the row of a rank, or the last one for t.n, and the rank within it.
func (t subtree) childAtRank(rank int) (i, within int) {
	if rank <= t.n/2 {
		for ; rank >= t.children[i].n; i++ {
			rank -= t.children[i].n
		}
		return i, rank
	}
	i = len(t.children) - 1
	for rank -= t.n - t.children[i].n; rank < 0; rank += t.children[i].n {
		i--
	}
	return i, rank
}

// pageAtRank is child for the page below t.
func (t subtree) pageAtRank(rank int) (page subtree, within int) {
	for i := 0; t.children != nil; t = t.children[i] {
		i, rank = t.childAtRank(rank)
	}
	return t, rank
}

// forEachPage calls f with the bytes of each page, in order.
func (t subtree) forEachPage(f func([]byte)) {
	if t.node == nil {
		return
	}
	if t.children == nil {
		f(t.b)
	}
	for _, c := range t.children {
		c.forEachPage(f)
	}
}

// seek is the spot before the row of a rank; at the end for n.
func (r *rowTree) seek(rank int) position {
	if r.node == nil {
		return position{}
	}
	p, within := r.pageAtRank(rank)
	if within == p.n {
		return position{p.b, len(p.b), rank}
	}
	return position{p.b, r.layout.skipRows(p.b, within), rank}
}

// find is the spot of the first row that is not before want, and whether it is equal.
func (r *rowTree) find(want *Row) (s position, found bool) {
	if r.node == nil {
		return s, false
	}
	page, rank := r.pageFor(want)
	at, before, found := r.layout.search(page, want)
	return position{page, at, rank + before}, found
}

// pageFor returns the last page that begins at or before want, or the first, and how many rows are before it.
func (r *rowTree) pageFor(want *Row) (page []byte, rank int) {
	if r.layout.order == byScore && r.children != nil { // a log is searched at its ends
		if last, _ := r.pageAtRank(r.n - 1); r.layout.compareAt(last.b, 0, want) <= 0 {
			return last.b, r.n - last.n
		}
		first, _ := r.pageAtRank(0)
		if second, _ := r.pageAtRank(first.n); r.layout.compareAt(second.b, 0, want) > 0 {
			return first.b, 0
		}
	}
	p := r.node
	for p.children != nil {
		low, high := 0, len(p.children)-1
		for low < high {
			middle := (low + high + 1) / 2
			first := p.children[middle].node
			for first.children != nil {
				first = first.children[0].node
			}
			if r.layout.compareAt(first.b, 0, want) <= 0 {
				low = middle
			} else {
				high = middle - 1
			}
		}
		rank += countRows(p.children[:low])
		p = p.children[low].node
	}
	return p.b, rank
}

func countRows(trees []subtree) (n int) {
	for _, t := range trees {
		n += t.n
	}
	return n
}

// generation returns the era of new nodes.
func (r *rowTree) generation() uint64 {
	if r.gen == 0 {
		r.gen = lastGeneration.Add(1)
	}
	return r.gen
}

// makeWritable prepares the node of t for a change. A page gets room for so many more bytes.
func (r *rowTree) makeWritable(t *subtree, extra int) {
	switch {
	case t.gen == r.generation():
	case t.node == r.single:
		t.b, t.gen = append(r.spare[:0], t.b...), r.gen
	case t.children != nil:
		t.node = &node{children: slices.Clone(t.children), gen: r.gen}
	default:
		t.node = &node{b: cloneWithCapacity(t.b, extra), gen: r.gen}
	}
	if len(t.b)+extra > cap(t.b) {
		t.b = cloneWithCapacity(t.b, extra+pageBytes/16) // append would double it
	}
	if t.digest.Load() != 0 {
		t.digest.Store(0)
	}
}

func cloneWithCapacity(b []byte, extra int) []byte {
	return append(slices.Grow([]byte(nil), len(b)+extra), b...)
}

// insert puts n rows, as bytes, at a spot, so many times.
func (r *rowTree) insert(s position, n int, b []byte, times int) {
	if times > 1 && times*len(b) <= pageBytes {
		n, b, times = n*times, bytes.Repeat(b, times), 1
	}
	if r.node == nil {
		r.node = r.single
		if r.node == nil {
			r.node = new(node)
		}
		*r.node = node{}
	}
	r.size += times * len(b)
	if parts := r.insertIntoSubtree(&r.subtree, s.rank, &insertion{s.at, n, times, b, s.rank == r.n}); parts != nil {
		r.setRoot(parts)
	}
}

type insertion struct {
	at, n, times int
	b            []byte
	last         bool // after all rows
}

// insertIntoSubtree changes t, or returns the trees that replace it.
func (r *rowTree) insertIntoSubtree(t *subtree, rank int, in *insertion) (parts []subtree) {
	if t.children != nil {
		i, within := t.childAtRank(rank)
		r.makeWritable(t, 0)
		t.n += in.n * in.times
		parts = r.insertIntoSubtree(&t.children[i], within, in)
		if parts != nil {
			t.children = slices.Replace(t.children, i, i+1, parts...)
		}
		if len(t.children) > 2*fanout {
			return r.buildParents(t.children)
		}
		return nil
	}
	at := in.at
	if rank == 0 {
		at = 0 // the spot may be the end of the page before
	}
	switch {
	case in.times > 1:
		return slices.Concat(r.splitIntoPages(t.b[:at], true), newRepeatedPages(in.b, in.times), r.splitIntoPages(t.b[at:], true))
	case len(t.b)+len(in.b) > pageBytes:
		return r.splitIntoPages(slices.Concat(t.b[:at], in.b, t.b[at:]), in.last)
	}
	r.makeWritable(t, len(in.b))
	t.b, t.n = slices.Insert(t.b, at, in.b...), t.n+in.n
	return nil
}

// newRepeatedPages makes pages of one repeated row. They share their bytes until one of them is changed.
func newRepeatedPages(row []byte, times int) []subtree {
	each := max(1, pageBytes/len(row))
	full := subtree{&node{b: bytes.Repeat(row, each)}, each}
	pages := slices.Repeat([]subtree{full}, times/each)
	if n := times % each; n > 0 {
		pages = append(pages, subtree{&node{b: full.b[:n*len(row)]}, n})
	}
	return pages
}

// splitIntoPages copies rows to pages of at most pageBytes, or of one row. With full, all but the last are full, for rows
// that grow at their end. Otherwise they are about equal.
func (r *rowTree) splitIntoPages(b []byte, full bool) (pages []subtree) {
	targetBytes := pageBytes
	if !full {
		targetBytes = len(b)/(len(b)/pageBytes+1) + 1
	}
	pages = make([]subtree, 0, len(b)/targetBytes+1)
	for len(b) > 0 {
		end, n := 0, 0
		for ; end < min(len(b), targetBytes); n++ {
			size := r.layout.skipRows(b[end:], 1)
			if n > 0 && end+size > pageBytes {
				break
			}
			end += size
		}
		pages, b = append(pages, subtree{&node{b: slices.Clone(b[:end]), gen: r.generation()}, n}), b[end:]
	}
	return pages
}

// buildParents distributes trees evenly over new parents.
func (r *rowTree) buildParents(trees []subtree) []subtree {
	parents := make([]subtree, max(1, len(trees)/fanout))
	for i := range parents {
		n := len(trees) / (len(parents) - i)
		parents[i], trees = subtree{&node{children: slices.Clone(trees[:n]), gen: r.generation()}, countRows(trees[:n])}, trees[n:]
	}
	return parents
}

func (r *rowTree) setRoot(trees []subtree) {
	for len(trees) > 1 {
		trees = r.buildParents(trees)
	}
	r.subtree = trees[0]
}

// remove takes out n rows from a spot on.
func (r *rowTree) remove(s position, n int) {
	if n == r.n {
		r.subtree, r.size = subtree{}, 0
		return
	}
	r.removeFromSubtree(&r.subtree, s.rank, s.at, n)
	for len(r.children) == 1 {
		r.subtree = r.children[0]
	}
}

// removeFromSubtree removes some, but not all rows of t. at is the offset of the first one in its page, unless it begins
// the page.
func (r *rowTree) removeFromSubtree(t *subtree, rank, at, n int) {
	r.makeWritable(t, 0)
	if t.children == nil {
		if rank == 0 {
			at = 0
		}
		size := r.layout.skipRows(t.b[at:], n)
		t.b, t.n, r.size = append(t.b[:at], t.b[at+size:]...), t.n-n, r.size-size
		if len(t.b) < cap(t.b)/2 && cap(t.b) > pageBytes/2 && t.node != r.single {
			t.b = slices.Clone(t.b) // only the length is accounted for
		}
		return
	}
	first, rank := t.childAtRank(rank)
	t.n -= n
	for i := first; n > 0; rank = 0 {
		c := &t.children[i]
		here := min(n, c.n-rank)
		n -= here
		if here == c.n {
			c.forEachPage(func(b []byte) { r.size -= len(b) })
			t.children = slices.Delete(t.children, i, i+1)
		} else {
			r.removeFromSubtree(c, rank, at, here)
			i++
		}
	}
	r.mergeSmallChildren(t.node, first)
	r.mergeSmallChildren(t.node, first-1)
}

// mergeSmallChildren joins a child and the next if they are small.
func (r *rowTree) mergeSmallChildren(parent *node, i int) {
	if i < 0 || i+1 >= len(parent.children) {
		return
	}
	t, next := &parent.children[i], parent.children[i+1]
	if len(t.b)+len(next.b) > pageBytes/2 || len(t.children)+len(next.children) > fanout {
		return
	}
	r.makeWritable(t, len(next.b))
	t.b, t.children, t.n = append(t.b, next.b...), append(t.children, next.children...), t.n+next.n
	parent.children = slices.Delete(parent.children, i+1, i+2)
}
