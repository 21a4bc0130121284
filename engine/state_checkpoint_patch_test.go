//go:build !race

package engine

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/statehash"
	"github.com/stint-dev/stint/engine/limit"
)

var (
	largeKeys  = []string{"string", "list", "set", "zset", "hash", "log", "leases", "ordered set"}
	largeLife  = 100 * second
	largeTypes = map[string]data.Type{"string": data.String, "list": data.List, "set": data.Set, "zset": data.SortedSet, "hash": data.Hash, "ordered set": data.Set}
)

// changeLarge adds member i to one of largeKeys, or takes something away, and extends its life.
func changeLarge(t testing.TB, tx *Tx, name string, i int, add bool) {
	t.Helper()
	key, member := []byte(name), fmt.Appendf(nil, "member:%06d", i)
	var err error
	switch {
	case name == "log" && add:
		_, err = tx.Window(limit.KindLog, key, limit.WindowLimit{Limit: 900_000 + int64(i%2), Period: largeLife}, 2, limit.Consume)
	case name == "log":
		_, err = tx.Refund(key, int64(i%5), limit.Taken{})
	case name == "leases" && add:
		_, err = tx.Acquire(key, limit.LeaseLimit{Limit: 1e6, TTL: largeLife}, 1, limit.Consume, member)
	case name == "leases":
		_, err = tx.Release(key, member)
	default:
		v, _, _ := tx.Open(key, largeTypes[name])
		v.KeepOrder = name == "ordered set"
		save := tx.Save
		switch {
		case name == "string":
			save = func([]byte) error { return tx.SaveRange(key, i*11, member) }
		case !add && v.Len() > 1:
			v.Remove(i%v.Len(), 1)
		case name == "list":
			v.Push(i%2 == 0, member)
		default:
			v.Put(&data.Row{Text: member, Value: member, Score: float64(tx.now % 1000)})
		}
		err = errors.Join(save(key), tx.Expire(key, tx.now+largeLife))
	}
	if err != nil {
		t.Fatal(name, err)
	}
}

func fillLarge(t testing.TB, ks *Keyspace, name string, n int) {
	t.Helper()
	var tx Tx
	for i := range n {
		ks.BeginInto(&tx, max(t0, ks.Latest()+1))
		changeLarge(t, &tx, name, i, true)
		tx.End()
	}
}

func patching(t testing.TB) *Keyspace {
	ks := newKeyspace(t, Options{Track: true, Shards: 1})
	ks.TrackPatches()
	return ks
}

// markedValue is the model of a key: all its bytes. The mark must follow them.
type markedValue struct {
	bytes string
	mark  uint64
}

func marked(tx *Tx, name string) (m markedValue) {
	m.mark = tx.Mark([]byte(name))
	if tx.v.Kind != limit.None {
		m.bytes = string(limit.AppendValue(nil, &tx.v))
	}
	return m
}

func allMarked(ks *Keyspace) (all []markedValue) {
	tx := ks.Begin(0)
	defer tx.End()
	for _, name := range largeKeys {
		all = append(all, marked(tx, name))
	}
	return all
}

func TestCheckpointsFollowTheChange(t *testing.T) {
	for _, name := range largeKeys {
		ks := patching(t)
		fillLarge(t, ks, name, 5000)
		chunks := drain(ks.Cut(), 1<<20)
		for round := range 3 {
			if round == 2 {
				ks = restore(t, ks.Latest(), chunks)
				ks.TrackPatches()
			}
			fillLarge(t, ks, name, 1)
			cut := ks.Cut()
			if round == 0 {
				fillLarge(t, ks, name, 1) // before its turn
			}
			delta := drain(cut, 1<<20)
			if n := len(slices.Concat(delta...)); n > 200 || cut.Level() != 5 {
				t.Errorf("%s, round %d: %d bytes of level %d", name, round, n, cut.Level())
			}
			chunks = append(chunks, delta...)
		}
	}
}

func TestPatchesAreCountedAndBounded(t *testing.T) {
	ks := patching(t)
	fillLarge(t, ks, "hash", 5000)
	chunks := drain(ks.Cut(), 1<<20)
	idle := ks.UsedMemory()
	fillLarge(t, ks, "hash", 200)
	held := ks.UsedMemory() - idle
	if n := len(drain(ks.Cut(), 1<<20)[0]); held < int64(n) || ks.UsedMemory() != idle {
		t.Errorf("a patch of %d bytes counts as %d, and leaves %d", n, held, ks.UsedMemory()-idle)
	}
	for range 50 { // as while flushes fail
		fillLarge(t, ks, "hash", 200)
		if ks.UsedMemory() > idle*4/3 {
			t.Fatalf("memory grows from %d to %d", idle, ks.UsedMemory())
		}
	}
	chunks = append(chunks, drain(ks.Cut(), 1<<20)...)
	ks.Advance(ks.Latest() + largeLife)
	ks.Sweep(4)
	if n := restore(t, ks.Latest(), append(chunks, drain(ks.Cut(), 1<<20)...)).UsedMemory(); n > idle/4 {
		t.Errorf("replay keeps %d bytes of a swept value", n)
	}
}

// Patches in existing files would be skipped if a digest changed.
func TestDigestsNeverChange(t *testing.T) {
	ks := patching(t)
	for _, name := range largeKeys {
		fillLarge(t, ks, name, map[string]int{"string": 93, "list": 74, "set": 74, "zset": 47, "hash": 37, "log": 257, "leases": 65, "ordered set": 74}[name])
	}
	var got []uint64
	for _, m := range allMarked(ks) {
		got = append(got, m.mark)
	}
	if want := []uint64{0x4303d28bc11f6aa8, 0x2ace4fb2bbc6ef17, 0xcfa245695f7117b4, 0x4bd458e085adf1bf, 0x29416b02a9e73b15, 0x9333b2282048cbd8, 0xf2291de843a32713, 0xa6a7fe186ef30527}; !slices.Equal(got, want) {
		t.Errorf("%x, want %x", got, want)
	}
}

func TestLargeValuesHaveDigestsAndSmallWriteSets(t *testing.T) {
	ks := patching(t)
	o := ks.NewOverlay()
	for _, name := range largeKeys {
		fillLarge(t, ks, name, 300)
		tx := o.Begin(t0)
		if m := marked(tx, name); m.mark == statehash.Of(0, nil, []byte(m.bytes)) {
			t.Errorf("%s: the mark is a hash of the whole value", name)
		}
		changeLarge(t, tx, name, 1, true)
		if n := len(o.Append(nil)); n > 200 {
			t.Errorf("%s: a write set of %d bytes", name, n)
		}
	}
}

func TestSaveRange(t *testing.T) {
	random, ks, key := rand.New(rand.NewPCG(1, 2)), patching(t), []byte("string")
	var want []byte
	for i := range 500 {
		offset, part, keep := random.IntN(len(want)+600), bytes.Repeat([]byte{byte(i)}, random.IntN(600)), i%3 != 1
		ks.Atomic(ks.NewOverlay(), t0, func(tx *Tx) bool {
			v, _, _ := tx.Open(key, data.String)
			if !bytes.Equal(v.Text(), want) {
				t.Fatalf("step %d: the string differs", i)
			}
			return tx.SaveRange(key, offset, part) == nil && keep
		})
		if keep {
			want = append(want, make([]byte, max(0, offset+len(part)-len(want)))...)
			copy(want[offset:], part)
		}
	}
}

func FuzzPatch(f *testing.F) {
	ks := patching(f)
	for _, name := range largeKeys {
		fillLarge(f, ks, name, 260)
	}
	base := drain(ks.Cut(), 1<<20)
	for _, name := range largeKeys {
		fillLarge(f, ks, name, 3)
		f.Add(drain(ks.Cut(), 1<<20)[0])
	}
	f.Fuzz(func(t *testing.T, chunk []byte) {
		ks := restore(t, t0, base)
		if err := ks.Load(chunk); err != nil && !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrVersion) {
			t.Fatal(err)
		}
		if ks.UsedMemory() < 1<<20 { // a run or an offset is a few bytes
			allMarked(ks)
		}
	})
}

// A write set refunds by removing an entry and appending what is left of it. The two must not count together.
func TestAPatchRefundsALogNearItsLargestSum(t *testing.T) {
	ks, key := patching(t), []byte("log")
	fillLarge(t, ks, "log", 300)
	tx := ks.Begin(ks.Latest() + 1)
	_, err := tx.Window(limit.KindLog, key, limit.WindowLimit{Limit: 900_000, Period: largeLife}, limit.MaxUnits, limit.Force)
	tx.End()
	if err != nil {
		t.Fatal(err)
	}
	chunks := drain(ks.Cut(), 1<<20)
	ks.Atomic(ks.NewOverlay(), t0, func(tx *Tx) bool { changeLarge(t, tx, "log", 1, false); return true })
	if got := restore(t, ks.Latest(), append(chunks, drain(ks.Cut(), 1<<20)...)); !slices.Equal(allMarked(got), allMarked(ks)) {
		t.Error("the restored log differs")
	}
}
