package data

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// version is an Object and the rows that it must have.
type version struct {
	object  *Object
	rows    []Row
	changes [][]byte // since the transaction began
}

func (v version) copy() version {
	c := version{new(Object), slices.Clone(v.rows), slices.Clone(v.changes)}
	v.object.CopyTo(c.object)
	return c
}

// transactions runs random commands on copies of a committed Object, as an overlay does.
type transactions struct {
	t       *testing.T
	random  *rand.Rand
	typ     Type
	members int // the size that the value returns to
	clock   int
	scratch Value
}

// newRow returns a row that belongs at the end of a sorted set, or one with an old score and text. Scores repeat.
func (x *transactions) newRow(newest bool) Row {
	x.clock++
	at := x.clock
	if !newest {
		at = max(0, at-x.random.IntN(2*x.members))
	}
	row := Row{Text: fmt.Appendf(nil, "%0*d", 12+at%7/6*at%200, at)}
	switch {
	case x.typ == Hash:
		row.Value = fmt.Append(nil, x.clock)
	case x.typ == SortedSet && newest:
		row.Score = float64(at / 3)
	case x.typ == SortedSet:
		row.Score = float64(at/3 - x.random.IntN(3))
	}
	return row
}

// edit makes one random change to the model and to all values.
func (x *transactions) edit(m *model, values ...*Value) {
	n, what := len(m.rows), x.random.IntN(20)
	if n > x.members && what < 14 {
		from, count := 0, 1+x.random.IntN(2)
		if what < 4 {
			from = x.random.IntN(n - count)
		}
		if what == 0 && x.random.IntN(4) == 0 {
			count = 1 + x.random.IntN(min(n-from-1, 60))
		}
		for _, v := range values {
			v.Remove(from, count)
		}
		m.rows = slices.Delete(m.rows, from, from+count)
		return
	}
	row := x.newRow(x.random.IntN(3) > 0)
	if x.typ != List {
		want := m.put(row)
		for _, v := range values {
			if got := v.Put(&row); got != want {
				x.t.Fatalf("Put(%s) = %v", show(row), got)
			}
		}
		return
	}
	at, times := x.random.IntN(n+1), 1
	if what%2 == 0 {
		at, times = n, 1+what/18*2
	}
	for _, v := range values {
		if at == n {
			v.Push(false, slices.Repeat([][]byte{row.Text}, times)...)
		} else {
			v.Insert(at, row.Text)
		}
	}
	m.rows = slices.Insert(m.rows, at, slices.Repeat([]Row{row}, times)...)
}

// checkReads compares some of each kind of read with the model.
func (x *transactions) checkReads(m *model, v *Value) {
	n := len(m.rows)
	if v.Len() != n {
		x.t.Fatalf("%d rows, want %d", v.Len(), n)
	}
	for _, from := range []int{0, x.random.IntN(n), max(0, n-5)} {
		want := m.rows[from:min(n, from+1+x.random.IntN(40))]
		var forward, back []Row
		v.Each(from, len(want), false, func(r *Row) { forward = append(forward, *r) })
		v.Each(from+len(want)-1, len(want), true, func(r *Row) { back = append(back, *r) })
		slices.Reverse(back)
		if !slices.EqualFunc(forward, want, same) || !slices.EqualFunc(back, want, same) || !same(v.At(from), want[0]) {
			x.t.Fatalf("the %d rows from %d on differ", len(want), from)
		}
		if x.typ == SortedSet {
			score := want[0].Score
			below := slices.IndexFunc(m.rows, func(r Row) bool { return r.Score == score })
			if got := v.Below(score, false); got != below {
				x.t.Fatalf("Below(%v) = %d, want %d", score, got, below)
			}
		}
	}
}

// checkLookups looks up rows that were there before or after a change.
func (x *transactions) checkLookups(m *model, v *Value, rows ...Row) {
	for _, row := range rows {
		want := m.find(string(row.Text))
		got, found := v.Get(row.Text)
		rank, _ := v.Rank(row.Text)
		if found != (want >= 0) || (found && (rank != want || !same(got, m.rows[want]))) {
			x.t.Fatalf("%q is %s at %d, %v, want it at %d", row.Text, show(got), rank, found, want)
		}
	}
}

// runCommand changes a copy. Its record must equal that of a value which changes its pages at once.
func (x *transactions) runCommand(to *version) {
	m, v := &model{typ: x.typ, rows: to.rows}, &x.scratch
	to.object.Open(v)
	eager := Value{Record: true}
	eager.Open(x.typ, v.Append(nil))
	for range 1 + x.random.IntN(2)*x.random.IntN(2)*x.random.IntN(12) {
		before := []Row{m.rows[0], m.rows[x.random.IntN(len(m.rows))]}
		x.edit(m, v, &eager)
		if x.random.IntN(2) == 0 {
			continue // the next change follows without a read
		}
		x.checkReads(m, v)
		if x.typ != List {
			x.checkLookups(m, v, append(before, m.rows[len(m.rows)-1])...)
		}
	}
	if v.Size() != eager.Size() || !bytes.Equal(v.Changes, eager.Changes) {
		x.t.Fatalf("%d bytes after the changes %x, want %d after %x", v.Size(), v.Changes, eager.Size(), eager.Changes)
	}
	change := AppendChange(nil, v, Forever)
	to.object.Change(&limit.Change{Data: slices.Clone(change)})
	to.rows, to.changes = m.rows, append(to.changes, change)
}

// checkVersion compares an Object with one that a restart has loaded.
func (x *transactions) checkVersion(v version) {
	var b []byte
	for i := range v.rows {
		b = layouts[x.typ].appendRow(b, &v.rows[i])
	}
	var loaded Object
	loaded.set(Forever, x.typ, b)
	if !bytes.Equal(v.object.Append(nil), loaded.Append(nil)) {
		x.t.Fatal("the rows differ")
	}
	got, large := v.object.Digest()
	want, _ := loaded.Digest()
	if got != want || (large && v.object.Bytes() != loaded.Bytes()) {
		x.t.Fatalf("digest %x and %d bytes, want %x and %d", got, v.object.Bytes(), want, loaded.Bytes())
	}
}

// runTransaction returns the copy after some commands, savepoints and rollbacks.
func (x *transactions) runTransaction(committed version) version {
	current := committed.copy()
	var saved []version
	for range 1 + x.random.IntN(8) {
		switch what := x.random.IntN(12); {
		case what < 2:
			saved = append(saved, current)
			current = current.copy()
		case what == 2 && len(saved) > 0:
			current, saved = saved[len(saved)-1], saved[:len(saved)-1]
		case what == 3:
			x.checkVersion(current)
		}
		x.runCommand(&current)
	}
	return current
}

// checkTransactions commits most transactions, while snapshots of earlier versions are still being read.
func checkTransactions(t *testing.T, typ Type, members, rounds int) {
	x := &transactions{t: t, random: rand.New(rand.NewPCG(uint64(members), uint64(typ))), typ: typ, members: members}
	x.scratch.Record = true
	m, committed := &model{typ: typ}, version{object: new(Object)}
	edit(committed.object, typ, func(v *Value) {
		for len(m.rows) < members {
			x.edit(m, v)
		}
	})
	committed.rows = m.rows
	var snapshots []version
	for round := range rounds {
		result := x.runTransaction(committed)
		x.checkVersion(result)
		new(Object).CopyTo(result.object) // as the overlay recycles it
		if x.random.IntN(5) > 0 {
			for _, change := range result.changes {
				committed.object.Change(&limit.Change{Data: change})
			}
			committed.rows = result.rows
		}
		x.checkVersion(committed)
		if round%8 > 0 {
			continue
		}
		if shared, ok := committed.object.Share(); ok {
			snapshots = append(snapshots, version{object: shared.(*Object), rows: committed.rows})
		}
	}
	for _, snapshot := range append(snapshots, committed) {
		x.checkVersion(snapshot)
		snapshot.object.Open(&x.scratch)
		m.rows = snapshot.rows
		m.check(t, &x.scratch)
		if typ != List {
			x.checkLookups(m, &x.scratch, m.rows[:min(len(m.rows), 300)]...)
		}
	}
}

// The sizes are those around which a value gets its pages, and a sorted set its index.
func TestTransactions(t *testing.T) {
	for _, typ := range []Type{List, Set, SortedSet, Hash} {
		for _, members := range []int{30, indexAbove} {
			t.Run(fmt.Sprint(typ, members), func(t *testing.T) { checkTransactions(t, typ, members, 60) })
		}
	}
}

func newLog(members int) *Object {
	o := new(Object)
	edit(o, SortedSet, func(v *Value) {
		for i := range members {
			v.Put(&Row{Score: float64(i), Text: fmt.Append(nil, i)})
		}
	})
	return o
}

func slideLog(o *Object, now int) {
	edit(o, SortedSet, func(v *Value) { v.Remove(0, 1) })
	edit(o, SortedSet, func(v *Value) { v.Put(&Row{Score: float64(now), Text: fmt.Append(nil, now)}) })
}

func TestTheDigestFollowsALog(t *testing.T) {
	const steps = 1000
	o, unknown := newLog(2000), 0
	for now := 2000; now < 2000+steps; now++ {
		o.Digest()
		slideLog(o, now)
		if o.large.rows.digest.Load() == 0 {
			unknown++
		}
	}
	if unknown > steps/50 {
		t.Errorf("WATCH hashes pages after %d of %d steps", unknown, steps)
	}
	if n := stale(o.large.rows.node); n > 8 {
		t.Errorf("a change in the middle would hash %d nodes", n)
	}
	var loaded Object
	if _, err := loaded.Decode(o.Append(nil)); err != nil {
		t.Fatal(err)
	}
	got, _ := o.Digest()
	if want, _ := loaded.Digest(); got != want {
		t.Errorf("digest %x, want %x", got, want)
	}
}

// An overlay keeps copies with few CopyBytes until its end, so those must not keep pages alive.
func TestCopyBytes(t *testing.T) {
	var first, second Object
	newLog(1000).CopyTo(&first)
	slideLog(&first, 1000)
	if n := first.CopyBytes(); n != objectBytes+valueBytes {
		t.Errorf("a short transaction keeps %d bytes", n)
	}
	for i := range maxPendingChanges {
		slideLog(&first, 1001+i)
	}
	first.CopyTo(&second)
	if first.CopyBytes() != first.Bytes() || second.CopyBytes() != first.Bytes() {
		t.Errorf("a copy with its own pages keeps %d bytes and its copy %d, want %d", first.CopyBytes(), second.CopyBytes(), first.Bytes())
	}
}
