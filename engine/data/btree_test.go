package data

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/limit"
)

// checkTree checks counts, sizes and balance, and returns the number of levels.
func checkTree(t rapid.TB, r *rowTree) (levels int) {
	size := 0
	var walk func(p subtree, level int)
	walk = func(p subtree, level int) {
		if p.n == 0 || p.n != countRows(p.children)+r.layout.countRows(p.b) || len(p.children) > 2*fanout || (p.n > 1 && len(p.b) > pageBytes) {
			t.Fatalf("a node of %d rows has %d children and %d bytes", p.n, len(p.children), len(p.b))
		}
		if p.children == nil {
			if levels != 0 && levels != level {
				t.Fatalf("pages at levels %d and %d", levels, level)
			}
			levels, size = level, size+len(p.b)
		}
		for _, c := range p.children {
			walk(c, level+1)
		}
	}
	if r.node != nil {
		walk(r.subtree, 1)
	}
	if size != r.size {
		t.Fatalf("%d bytes, counted as %d", size, r.size)
	}
	return levels
}

// edit changes an Object as a command does.
func edit(o *Object, typ Type, f func(*Value)) {
	v := Value{Record: true}
	if o.typ == 0 {
		v.Open(typ, nil)
	} else {
		o.Open(&v)
	}
	f(&v)
	o.Change(&limit.Change{Data: AppendChange(nil, &v, Forever)})
}

func TestDigestSeesTheOrderOfAList(t *testing.T) {
	seen := map[uint64]bool{}
	for at := range 600 {
		var o Object
		edit(&o, List, func(v *Value) {
			v.Push(true, slices.Repeat([][]byte{[]byte("same")}, 600)...)
			v.Insert(at, []byte("other"))
		})
		digest, _ := o.Digest()
		if seen[digest] {
			t.Fatalf("moving an element to %d keeps the digest", at)
		}
		seen[digest] = true
	}
}

func stale(p *node) (n int) {
	if p.digest.Load() == 0 {
		n++
	}
	for _, c := range p.children {
		n += stale(c.node)
	}
	return n
}
