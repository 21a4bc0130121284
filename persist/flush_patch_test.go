package persist

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/persist/internal/durable"
)

// largeLists are lists and their model. A list shows a change that is replayed twice.
type largeLists [4][]byte

func (m *largeLists) push(t *testing.T, ks *engine.Keyspace, list, n int) {
	t.Helper()
	tx, key := ks.Begin(t0), fmt.Append(nil, list)
	defer tx.End()
	v, _, err := tx.Open(key, data.List)
	must(t, err)
	for range n {
		element := fmt.Append(nil, "element:", len(m[list]))
		v.Push(false, element)
		m[list] = append(m[list], element...)
	}
	must(t, tx.Save(key))
}

func (m *largeLists) check(t *testing.T, ks *engine.Keyspace) {
	t.Helper()
	tx := ks.Begin(t0)
	defer tx.End()
	for list, want := range m {
		v, _, err := tx.Open(fmt.Append(nil, list), data.List)
		must(t, err)
		var got []byte
		v.Each(0, v.Len(), false, func(r *data.Row) { got = append(got, r.Text...) })
		if string(got) != string(want) {
			t.Fatalf("list %d has %d bytes, want %d", list, len(got), len(want))
		}
	}
}

func TestAFlushWritesTheChangeOfALargeValue(t *testing.T) {
	var m largeLists
	dir := t.TempDir()
	f, ks := begin(t, dir, Options{Interval: time.Hour})
	m.push(t, ks, 0, 100_000)
	must(t, f.Save())
	m.push(t, ks, 0, 1)
	must(t, f.Save())
	if n := f.Info().LastBytes; n > 100 {
		t.Errorf("one element flushes %d bytes", n)
	}
	must(t, f.Close(context.Background()))

	// Imports and backups hold whole values, which older releases read.
	backup := filepath.Join(t.TempDir(), "backup")
	must(t, second(Backup(dir, backup)))
	for _, source := range []string{dir, backup} {
		r, err := OpenState(source)
		must(t, err)
		defer r.Close()
		if got := r.hasPatches(); got != (source == dir) {
			t.Errorf("%s has patches: %v", source, got)
		}
		imported := newKeyspace(t)
		must(t, r.Each(func(chunk []byte) error {
			return errors.Join(imported.Load(chunk), engine.VisitChunk(chunk, func(c *engine.Change) error {
				if c.Op == engine.OpPatch {
					return errors.New("Each shows a patch")
				}
				return nil
			}))
		}))
		m.check(t, imported)
	}
}

// Writes fail before or after they reach the disk, and the file is compacted and removed.
func TestPatchesSurviveRetriesAndCompaction(t *testing.T) {
	var m largeLists
	var fault atomic.Int32
	dir, random, compactions := t.TempDir(), rand.New(rand.NewPCG(1, 2)), int64(0)
	o := Options{Interval: time.Hour, compact: 1, batch: 1, chunk: 1, disk: &durable.Disk{}}
	*o.disk = durable.Default
	o.disk.NoSync = true
	o.commit = func(write func() error) error {
		switch fault.Swap(0) {
		case 1:
			return errors.New("not written")
		case 2:
			return errors.Join(write(), errors.New("written"))
		}
		return write()
	}
	for round := 0; round < 8 || compactions == 0; round++ {
		o.Journal = round%2 == 1
		f, ks := begin(t, dir, o)
		m.check(t, ks)
		for step := range 20 {
			for list := range m {
				m.push(t, ks, list, 1+random.IntN(20))
			}
			if round%3 == 2 && step == 15 {
				must(t, os.Remove(filepath.Join(dir, FileName)))
			}
			fault.Store(random.Int32N(6))
			_ = f.Save()
		}
		fault.Store(0)
		must(t, f.Close(context.Background()))
		compactions += f.Info().Compactions
		if round == 100 {
			t.Fatal("no compaction")
		}
	}
	f, ks := begin(t, dir, o)
	m.check(t, ks)
	must(t, f.Close(context.Background()))
}
