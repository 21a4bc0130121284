package state

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

func FuzzShardEdit(f *testing.F) {
	e := ShardEdit{Set: "s", ID: 2, Catalog: &Catalog{Version: 3, Plan: Runs{{0, 9, Slot{Owner: 2}}}}, Slots: Runs{{5, 16383, Slot{1, 2, Sealed}}}, Values: []byte{2, 0, 1, 'k'}}
	f.Add(append(e.Append(nil), 0))
	f.Add([]byte("\x1d{\"slots\":[[0,65535,1,1,1]]}\x00"))
	f.Fuzz(func(t *testing.T, payload []byte) {
		ks, _ := engine.New(engine.Options{Shards: 1})
		_ = New(Options{Keyspace: ks, Now: time.Now}).applyShard(1, payload) // it must not panic
		e, _, err := parseShardEdit(payload)
		if err != nil {
			return
		}
		again, rest, err := parseShardEdit(e.Append(nil))
		if err != nil || len(rest) > 0 || !bytes.Equal(again.Append(nil), e.Append(nil)) {
			t.Errorf("%+v is read back as %+v: %v", e, again, err)
		}
	})
}

func TestACopyOfTheCatalogGetsOnlyWhatItLacks(t *testing.T) {
	ks, _ := engine.New(engine.Options{})
	s := New(Options{Keyspace: ks, Now: time.Now})
	change := func(e ShardEdit) {
		t.Helper()
		if err := s.applyShard(1, append(e.Append(nil), 0)); err != nil {
			t.Fatal(err)
		}
	}
	p, _ := policy.Parse([]byte("p"), bytes.Fields([]byte("1 1/s")))
	tx := ks.Begin(1)
	_ = tx.SetPolicy(p)
	change(ShardEdit{Set: "s", ID: 1, Change: &CatalogChange{Policies: true}})
	for i := range 3 {
		key := fmt.Append(nil, "p:10.0.0.", i)
		if err := engine.LayersOf(tx, tx.Policy([]byte("p")), key).Push(engine.Override{Rule: policy.Block, Until: engine.Forever}, false); err != nil {
			t.Fatal(err)
		}
		tx.End()
		change(ShardEdit{Change: &CatalogChange{Keys: [][]byte{append([]byte{engine.Databases}, key...)}}})
	}
	check := func(since uint64, whole bool, overrides int) {
		t.Helper()
		c, n := s.CatalogSince(since), 0
		_ = engine.VisitChunk(bytes.Join(c.Overrides, nil), func(*engine.Change) error { n++; return nil })
		if c.Whole != whole || (c.Policies != nil) != whole || (c.Scripts != nil) != whole || n != overrides {
			t.Errorf("since %d: %d overrides in %+v", since, n, c)
		}
	}
	check(0, true, 3)
	check(2, false, 2)
	check(4, false, 0)
	change(ShardEdit{Change: &CatalogChange{Keys: make([][]byte, maxRecent)}}) // too much to remember
	check(4, true, 3)
	check(5, false, 0)
}
