package data

import (
	"bytes"
	"slices"
	"sync/atomic"
)

// rows is a sequence of rows in a counted, copy-on-write B+ tree. A copy shares the root, and its first change
// to a page copies the path to it, so a transaction costs O(log n).
type rows struct {
	shape shape
	tree         // without a node if there are no rows
	size  int    // of all pages, in bytes
	era   uint64 // of the nodes that this one alone has

	// Reused by open, so that small values need no allocation. single is never below another node.
	single *node
	spare  []byte
}

// tree is a node and the number of rows in or below it, which is never 0.
type tree struct {
	*node
	n int
}

// node is a page of rows, or an inner node. All pages are at the same depth.
type node struct {
	b        []byte
	children []tree // nil: it is a page
	era      uint64
	digest   atomic.Uint64 // cached by readers, who may share the node; 0: unknown
}

// A page with several rows is split above pageBytes, an inner node above 2*fanout children. Neighbours are merged
// when they fit into half of that.
const (
	pageBytes = 1 << 10
	fanout    = 12
)

// eras numbers those who may change a node. Nobody has era 0, so nobody changes bytes that were lent.
var eras atomic.Uint64

// spot is a place between two rows. It is valid until they change.
type spot struct {
	page []byte
	at   int // bytes before it in the page
	rank int // rows before it
}

// open makes r the rows in b, which it uses until it changes.
func (r *rows) open(s shape, b []byte) {
	if r.single == nil {
		r.single, r.spare = new(node), make([]byte, 0, pageBytes)
	}
	*r.single = node{}
	r.shape, r.tree, r.size = s, tree{}, len(b)
	switch {
	case len(b) > pageBytes:
		r.fill(s, b)
	case len(b) > 0:
		r.single.b = b
		r.tree = tree{r.single, s.count(b)}
	}
}

// fill makes r a copy of the rows in b, which must not be empty.
func (r *rows) fill(s shape, b []byte) {
	r.shape, r.size = s, len(b)
	r.setRoot(r.split(b, true))
}

// borrow makes r equal to rows that do not change while it is used.
func (r *rows) borrow(from *rows) {
	r.shape, r.tree, r.size, r.era = from.shape, from.tree, from.size, 0
}

// share returns a copy. Both copy a node before they change it.
func (r *rows) share() (c rows) {
	c.borrow(r)
	if r.node != nil && r.node == r.single {
		c.node = &node{b: slices.Clone(r.b)}
	}
	r.era = 0
	return c
}

// child returns the child with the row of a rank, or the last one for t.n, and the rank within it.
func (t tree) child(rank int) (i, within int) {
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

// page is child for the page below t.
func (t tree) page(rank int) (page tree, within int) {
	for i := 0; t.children != nil; t = t.children[i] {
		i, rank = t.child(rank)
	}
	return t, rank
}

// pages calls f with the bytes of each page, in order.
func (t tree) pages(f func([]byte)) {
	if t.node == nil {
		return
	}
	if t.children == nil {
		f(t.b)
	}
	for _, c := range t.children {
		c.pages(f)
	}
}

// seek is the spot before the row of a rank; at the end for n.
func (r *rows) seek(rank int) spot {
	if r.node == nil {
		return spot{}
	}
	p, within := r.page(rank)
	if within == p.n {
		return spot{p.b, len(p.b), rank}
	}
	return spot{p.b, r.shape.skip(p.b, within), rank}
}

// find is the spot of the first row that is not before want, and whether it is equal.
func (r *rows) find(want *Row) (s spot, found bool) {
	if r.node == nil {
		return s, false
	}
	page, rank := r.pageFor(want)
	at, before, found := r.shape.search(page, want)
	return spot{page, at, rank + before}, found
}

// pageFor returns the last page that begins at or before want, or the first, and how many rows are before it.
func (r *rows) pageFor(want *Row) (page []byte, rank int) {
	if r.shape.order == byScore && r.children != nil { // a log is searched at its ends
		if last, _ := r.page(r.n - 1); r.shape.compareAt(last.b, 0, want) <= 0 {
			return last.b, r.n - last.n
		}
		first, _ := r.page(0)
		if second, _ := r.page(first.n); r.shape.compareAt(second.b, 0, want) > 0 {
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
			if r.shape.compareAt(first.b, 0, want) <= 0 {
				low = middle
			} else {
				high = middle - 1
			}
		}
		rank += total(p.children[:low])
		p = p.children[low].node
	}
	return p.b, rank
}

func total(trees []tree) (n int) {
	for _, t := range trees {
		n += t.n
	}
	return n
}

// mine returns the era of new nodes.
func (r *rows) mine() uint64 {
	if r.era == 0 {
		r.era = eras.Add(1)
	}
	return r.era
}

// own prepares the node of t for a change. A page gets room for so many more bytes.
func (r *rows) own(t *tree, room int) {
	switch {
	case t.era == r.mine():
	case t.node == r.single:
		t.b, t.era = append(r.spare[:0], t.b...), r.era
	case t.children != nil:
		t.node = &node{children: slices.Clone(t.children), era: r.era}
	default:
		t.node = &node{b: withRoom(t.b, room), era: r.era}
	}
	if len(t.b)+room > cap(t.b) {
		t.b = withRoom(t.b, room+pageBytes/16) // append would double it
	}
	if t.digest.Load() != 0 {
		t.digest.Store(0)
	}
}

func withRoom(b []byte, room int) []byte { return append(slices.Grow([]byte(nil), len(b)+room), b...) }

// insert puts n rows, as bytes, at a spot, so many times.
func (r *rows) insert(s spot, n int, b []byte, times int) {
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
	if parts := r.insertBelow(&r.tree, s.rank, &insertion{s.at, n, times, b, s.rank == r.n}); parts != nil {
		r.setRoot(parts)
	}
}

type insertion struct {
	at, n, times int
	b            []byte
	last         bool // after all rows
}

// insertBelow changes t, or returns the trees that replace it.
func (r *rows) insertBelow(t *tree, rank int, in *insertion) (parts []tree) {
	if t.children != nil {
		i, within := t.child(rank)
		r.own(t, 0)
		t.n += in.n * in.times
		parts = r.insertBelow(&t.children[i], within, in)
		if parts != nil {
			t.children = slices.Replace(t.children, i, i+1, parts...)
		}
		if len(t.children) > 2*fanout {
			return r.group(t.children)
		}
		return nil
	}
	at := in.at
	if rank == 0 {
		at = 0 // the spot may be the end of the page before
	}
	switch {
	case in.times > 1:
		return slices.Concat(r.split(t.b[:at], true), run(in.b, in.times), r.split(t.b[at:], true))
	case len(t.b)+len(in.b) > pageBytes:
		return r.split(slices.Concat(t.b[:at], in.b, t.b[at:]), in.last)
	}
	r.own(t, len(in.b))
	t.b, t.n = slices.Insert(t.b, at, in.b...), t.n+in.n
	return nil
}

// run makes pages of one repeated row. They share their bytes until one of them is changed.
func run(row []byte, times int) []tree {
	each := max(1, pageBytes/len(row))
	full := tree{&node{b: bytes.Repeat(row, each)}, each}
	pages := slices.Repeat([]tree{full}, times/each)
	if n := times % each; n > 0 {
		pages = append(pages, tree{&node{b: full.b[:n*len(row)]}, n})
	}
	return pages
}

// split copies rows to pages of at most pageBytes, or of one row. With full, all but the last are full, for rows
// that grow at their end. Otherwise they are about equal.
func (r *rows) split(b []byte, full bool) (pages []tree) {
	enough := pageBytes
	if !full {
		enough = len(b)/(len(b)/pageBytes+1) + 1
	}
	pages = make([]tree, 0, len(b)/enough+1)
	for len(b) > 0 {
		end, n := 0, 0
		for ; end < min(len(b), enough); n++ {
			size := r.shape.skip(b[end:], 1)
			if n > 0 && end+size > pageBytes {
				break
			}
			end += size
		}
		pages, b = append(pages, tree{&node{b: slices.Clone(b[:end]), era: r.mine()}, n}), b[end:]
	}
	return pages
}

// group distributes trees evenly over new parents.
func (r *rows) group(trees []tree) []tree {
	parents := make([]tree, max(1, len(trees)/fanout))
	for i := range parents {
		n := len(trees) / (len(parents) - i)
		parents[i], trees = tree{&node{children: slices.Clone(trees[:n]), era: r.mine()}, total(trees[:n])}, trees[n:]
	}
	return parents
}

func (r *rows) setRoot(trees []tree) {
	for len(trees) > 1 {
		trees = r.group(trees)
	}
	r.tree = trees[0]
}

// remove takes out n rows from a spot on.
func (r *rows) remove(s spot, n int) {
	if n == r.n {
		r.tree, r.size = tree{}, 0
		return
	}
	r.removeBelow(&r.tree, s.rank, s.at, n)
	for len(r.children) == 1 {
		r.tree = r.children[0]
	}
}

// removeBelow removes some, but not all rows of t. at is the offset of the first one in its page, unless it begins
// the page.
func (r *rows) removeBelow(t *tree, rank, at, n int) {
	r.own(t, 0)
	if t.children == nil {
		if rank == 0 {
			at = 0
		}
		size := r.shape.skip(t.b[at:], n)
		t.b, t.n, r.size = append(t.b[:at], t.b[at+size:]...), t.n-n, r.size-size
		if len(t.b) < cap(t.b)/2 && cap(t.b) > pageBytes/2 && t.node != r.single {
			t.b = slices.Clone(t.b) // only the length is accounted for
		}
		return
	}
	first, rank := t.child(rank)
	t.n -= n
	for i := first; n > 0; rank = 0 {
		c := &t.children[i]
		here := min(n, c.n-rank)
		n -= here
		if here == c.n {
			c.pages(func(b []byte) { r.size -= len(b) })
			t.children = slices.Delete(t.children, i, i+1)
		} else {
			r.removeBelow(c, rank, at, here)
			i++
		}
	}
	r.merge(t.node, first)
	r.merge(t.node, first-1)
}

// merge joins a child and the next if they are small.
func (r *rows) merge(parent *node, i int) {
	if i < 0 || i+1 >= len(parent.children) {
		return
	}
	t, next := &parent.children[i], parent.children[i+1]
	if len(t.b)+len(next.b) > pageBytes/2 || len(t.children)+len(next.children) > fanout {
		return
	}
	r.own(t, len(next.b))
	t.b, t.children, t.n = append(t.b, next.b...), append(t.children, next.children...), t.n+next.n
	parent.children = slices.Delete(parent.children, i+1, i+2)
}
