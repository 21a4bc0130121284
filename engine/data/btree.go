package data

import (
	"bytes"
	"slices"
	"sync/atomic"
)

// rowTree is a sequence of rows in a counted, copy-on-write B+ tree, whose leaves are called pages. A copy shares
// the root. The first write to a page copies only the path from the root to that page, so a transaction costs O(log
// n).
type rowTree struct {
	layout  rowLayout
	subtree        // the root; its node is nil if there are no rows
	size    int    // total bytes in all pages
	gen     uint64 // nodes of this generation are not shared, and may be modified in place

	// single and spare are a node and a buffer that initFromBytes reuses, so that small values need no allocation.
	// single is never the child of another node.
	single *node
	spare  []byte
}

// subtree is a node together with its total row count, which is never 0.
type subtree struct {
	*node
	n int
}

// node is a page of rows, or an inner node. All pages are at the same depth.
type node struct {
	b        []byte
	children []subtree // nil for a page (leaf)
	gen      uint64
	digest   atomic.Uint64 // cached digest, or 0; atomic because concurrent readers fill it in
}

// A page with several rows is split when it exceeds pageBytes, and an inner node when it exceeds 2*fanout children.
// Two siblings are merged when together they fit into half of these limits.
const (
	pageBytes = 1 << 10
	fanout    = 12
)

// lastGeneration allocates copy-on-write generations. A tree modifies in place only the nodes of its own
// generation. Generation 0 is never allocated, so nodes that alias borrowed bytes use it to stay read-only.
var lastGeneration atomic.Uint64

// position is a location between two rows. Any change to the rows invalidates it.
type position struct {
	page []byte
	at   int // byte offset in page
	rank int // number of preceding rows in the whole tree
}

// initFromBytes sets r to the rows encoded in b. r may alias b until r is first modified.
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

// copyFromBytes sets r to a copy of the rows encoded in b, which must not be empty.
func (r *rowTree) copyFromBytes(s rowLayout, b []byte) {
	r.layout, r.size = s, len(b)
	r.setRoot(r.splitIntoPages(b, true))
}

// borrowFrom makes r a copy-on-write view of another tree, which must not change while r is in use.
func (r *rowTree) borrowFrom(from *rowTree) {
	r.layout, r.subtree, r.size, r.gen = from.layout, from.subtree, from.size, 0
}

// cloneShared returns a copy that shares its nodes with r. From then on, both trees copy a node before modifying
// it.
func (r *rowTree) cloneShared() (c rowTree) {
	c.borrowFrom(r)
	if r.node != nil && r.node == r.single {
		c.node = &node{b: slices.Clone(r.b)}
	}
	r.gen = 0
	return c
}

// childAtRank returns the index of the child that holds the row at rank, and the row's rank within that child. For
// rank t.n it returns the last child.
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

// pageAtRank is like childAtRank, but descends all the way to a page.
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

// seek returns the position before the row at rank, or the end position if rank is r.n.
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

// find returns the position of the first row >= want, and whether that row equals want.
func (r *rowTree) find(want *Row) (s position, found bool) {
	if r.node == nil {
		return s, false
	}
	page, rank := r.pageFor(want)
	at, before, found := r.layout.search(page, want)
	return position{page, at, rank + before}, found
}

// pageFor returns the last page whose first row is <= want, or else the first page. rank is the number of rows
// before the page.
func (r *rowTree) pageFor(want *Row) (page []byte, rank int) {
	if r.layout.order == byScore && r.children != nil { // fast path: sorted sets used as logs are searched at their ends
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

// ensureGeneration returns the generation for r's new nodes, allocating one on first use.
func (r *rowTree) ensureGeneration() uint64 {
	if r.gen == 0 {
		r.gen = lastGeneration.Add(1)
	}
	return r.gen
}

// makeWritable copies t's node if it may be shared, and clears its cached digest. A page also gets spare capacity
// for extra bytes.
func (r *rowTree) makeWritable(t *subtree, extra int) {
	switch {
	case t.gen == r.ensureGeneration():
	case t.node == r.single:
		t.b, t.gen = append(r.spare[:0], t.b...), r.gen
	case t.children != nil:
		t.node = &node{children: slices.Clone(t.children), gen: r.gen}
	default:
		t.node = &node{b: cloneWithCapacity(t.b, extra), gen: r.gen}
	}
	if len(t.b)+extra > cap(t.b) {
		t.b = cloneWithCapacity(t.b, extra+pageBytes/16) // grow by a little; append would double the capacity
	}
	if t.digest.Load() != 0 {
		t.digest.Store(0)
	}
}

func cloneWithCapacity(b []byte, extra int) []byte {
	return append(slices.Grow([]byte(nil), len(b)+extra), b...)
}

// insert inserts b, which encodes n rows, at position s. The times argument is the number of copies of b to insert.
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
	last         bool // the insertion is at the end of the tree
}

// insertIntoSubtree inserts rows into t. If t has to be split, it returns the subtrees that replace t, and
// otherwise nil.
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
		at = 0 // in.at may refer to the end of the previous page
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

// newRepeatedPages returns pages that together hold row the given number of times. The pages share their bytes,
// copy-on-write.
func newRepeatedPages(row []byte, times int) []subtree {
	each := max(1, pageBytes/len(row))
	full := subtree{&node{b: bytes.Repeat(row, each)}, each}
	pages := slices.Repeat([]subtree{full}, times/each)
	if n := times % each; n > 0 {
		pages = append(pages, subtree{&node{b: full.b[:n*len(row)]}, n})
	}
	return pages
}

// splitIntoPages copies the rows in b into pages of at most pageBytes; a larger row gets its own page. If full is
// set, all pages but the last are filled, which suits values that grow by appending. Otherwise the pages are about
// equal in size.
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
		pages, b = append(pages, subtree{&node{b: slices.Clone(b[:end]), gen: r.ensureGeneration()}, n}), b[end:]
	}
	return pages
}

// buildParents distributes trees evenly over new parents.
func (r *rowTree) buildParents(trees []subtree) []subtree {
	parents := make([]subtree, max(1, len(trees)/fanout))
	for i := range parents {
		n := len(trees) / (len(parents) - i)
		parents[i], trees = subtree{&node{children: slices.Clone(trees[:n]), gen: r.ensureGeneration()}, countRows(trees[:n])}, trees[n:]
	}
	return parents
}

func (r *rowTree) setRoot(trees []subtree) {
	for len(trees) > 1 {
		trees = r.buildParents(trees)
	}
	r.subtree = trees[0]
}

// remove removes n rows, starting at s.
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

// removeFromSubtree removes n rows starting at rank, and must leave at least one row in t. at is the byte offset of
// the first removed row in its page. It is ignored if that row begins the page.
func (r *rowTree) removeFromSubtree(t *subtree, rank, at, n int) {
	r.makeWritable(t, 0)
	if t.children == nil {
		if rank == 0 {
			at = 0
		}
		size := r.layout.skipRows(t.b[at:], n)
		t.b, t.n, r.size = append(t.b[:at], t.b[at+size:]...), t.n-n, r.size-size
		if len(t.b) < cap(t.b)/2 && cap(t.b) > pageBytes/2 && t.node != r.single {
			t.b = slices.Clone(t.b) // free the spare capacity, which memory accounting does not count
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

// mergeSmallChildren merges children i and i+1 of parent if the result is at most half full.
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
