package table

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

func remove(t *Table, key []byte) {
	var v limit.Value
	if ref := t.Get(t.hash(key), key, &v); ref != NoRef {
		t.Delete(t.hash(key), ref, true)
	}
}

// A saved value is passed on as it is: decoding a log would take as much memory
// as the log, and long, under the caller's lock.
func TestDrainOfASavedLogDoesNotDecodeIt(t *testing.T) {
	tab := New(Options{Track: true, Hash: goodHash})
	key, p := []byte("log"), limit.Params{A: 1_000_000, C: second}
	h := tab.hash(key)
	var v limit.Value
	for at := range int64(5000) {
		if err := tab.PutLog(h, key, tab.Get(h, key, &v), p, limit.LogChange{At: at * 1000, Cost: 1}); err != nil {
			t.Fatal(err)
		}
	}
	at := int64(5_000_000)
	var want, got []byte
	show := func(_, value []byte) { got = append(got[:0], value...) }
	// AllocsPerRun would call it with nothing left to drain: the bytes of many
	// drains are compared instead with those of one decoded log.
	var before, after runtime.MemStats
	made := uint64(0)
	for range 20 {
		tab.Get(h, key, &v)
		want = limit.AppendValue(want[:0], &v)
		tab.Cut()
		at += 1000
		if err := tab.PutLog(h, key, tab.Get(h, key, &v), p, limit.LogChange{Drop: 1, At: at, Cost: 1}); err != nil {
			t.Fatal(err)
		}
		got = slices.Grow(got[:0], len(want))
		runtime.ReadMemStats(&before)
		tab.DrainSome(1, nil, show, nil)
		runtime.ReadMemStats(&after)
		made += after.TotalAlloc - before.TotalAlloc
		if !bytes.Equal(got, want) {
			t.Fatalf("drained %d bytes that differ from the %d of the value", len(got), len(want))
		}
		for tab.DrainSome(1, nil, nil, nil) {
		}
	}
	if made >= 5000*16 {
		t.Errorf("%d bytes allocated by drains of 20 saved logs", made)
	}
}

// A record that moves leaves a slot behind, and its ref in the list.
func TestListOfChangesFollowsMoves(t *testing.T) {
	tab := New(Options{Track: true, Hash: goodHash})
	v := limit.Value{Kind: limit.KindSliding, Limit: common, W: [3]int64{1, 2, 3}}
	for i := range 4000 {
		if err := store(tab, fmt.Append(nil, "0123456789", i%1000), bucketAt(1)); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 1000 {
		if err := store(tab, fmt.Append(nil, "0123456789", i), &v); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 700 {
		remove(tab, fmt.Append(nil, "0123456789", i))
	}
	if most := 2*tab.Len() + 2*pruneSlack; tab.Dirty() > most {
		t.Errorf("%d changes listed for %d records", tab.Dirty(), tab.Len())
	}
	mustCheck(t, tab)
}

// A drain goes on from slot to slot within a page. When the page was given back
// meanwhile and holds slots of another size, what lies where the drain stood is
// the middle of a record, and not to be taken for one.
func TestDrainOfAPageThatTookAnotherSize(t *testing.T) {
	tab := New(Options{Track: true, Hash: goodHash})
	short, long := map[string]bool{}, map[string]bool{}
	for i := range byte(20) {
		short[string([]byte{'k', i})] = true
		long[string(append(bytes.Repeat([]byte{0xff}, 60), i))] = true
	}
	v := bucketAt(0x7f7f7f7f7f7f7f7f)
	for key := range short {
		if err := store(tab, []byte(key), v); err != nil {
			t.Fatal(err)
		}
	}
	tab.Cut()
	drain := func(n int, want map[string]bool) (more bool) {
		show := func(key []byte) {
			if !want[string(key)] {
				t.Fatalf("the drain shows %q", key)
			}
			delete(want, string(key))
		}
		return tab.DrainSome(n, func(k []byte, _ *limit.Value) { show(k) }, func(k, _ []byte) { show(k) }, func([]byte) {})
	}
	left := map[string]bool{}
	for key := range short {
		left[key] = true
	}
	drain(3, left)
	for key := range short {
		remove(tab, []byte(key))
	}
	for key := range long {
		if err := store(tab, []byte(key), v); err != nil {
			t.Fatal(err)
		}
	}
	for drain(1, left) {
	}
	if len(left) > 0 {
		t.Errorf("%d keys of the cut were not shown", len(left))
	}
	mustCheck(t, tab)
	tab.Cut()
	for drain(1, long) {
	}
	if len(long) > 0 {
		t.Errorf("%d keys of the next cut were not shown", len(long))
	}
}
