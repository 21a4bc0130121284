package state

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

func newState(t testing.TB, noFence bool) *State {
	t.Helper()
	ks, err := engine.New(engine.Options{Shards: 4})
	if err != nil {
		t.Fatal(err)
	}
	var bugs seeded.Switch
	if noFence {
		bugs.Selected = seeded.NoFence
	}
	return New(Options{
		Keyspace: ks, Level: engine.FormatLevel, Now: time.Now, Bugs: bugs,
		Fatal: func(err error) { t.Error(err) }, Changed: func() {}, Fenced: func() {},
	})
}

var hourly = limit.BucketLimit{Capacity: 1_000_000, Rate: limit.Rate{Count: 1, Period: 3_600e9}}

func take(tx *engine.Tx, key string, cost int64) {
	_, _ = tx.Throttle([]byte(key), hourly, cost, limit.Consume)
}

// taking is an entry that takes one unit, as decided on the state of f.
func taking(f *State, term, n uint64) []byte {
	o := f.o.Keyspace.NewOverlay()
	tx := o.Begin(1e18)
	take(tx, "k", 1)
	return o.Append(AppendEntry(nil, Effects, term, n, tx.Now()))
}

func used(f *State) int64 {
	tx := f.o.Keyspace.Begin(1e18)
	defer tx.End()
	info, _ := tx.Inspect([]byte("k"))
	return info.Used
}

// fenceHolds says whether entries count only where they were meant to.
func fenceHolds(t *testing.T, noFence bool) bool {
	f := newState(t, noFence)
	first, stale := taking(f, 2, 1), taking(f, 2, 2)
	f.Apply(&raft.Log{Index: 5, Term: 2, Data: first})
	for _, late := range []raft.Log{
		{Index: 6, Term: 3, Data: stale},           // appended in a later term than decided in
		{Index: 7, Term: 2, Data: taking(f, 2, 3)}, // one is missing before it
		{Index: 8, Term: 2, Data: first},           // once more
		{Index: 9, Term: 4, Data: taking(f, 4, 2)}, // not the first of its term
	} {
		f.o.Keyspace.Reset()
		f.Apply(&late)
		if used(f) != 0 {
			return false
		}
	}
	return used(f) == 0 && f.Apply(&raft.Log{Index: 10, Term: 4, Data: taking(f, 4, 1)}) == nil && used(f) == 1
}

func TestEntriesCountOnlyInTheTermTheyWereDecidedIn(t *testing.T) {
	if !fenceHolds(t, false) {
		t.Error("an entry counts where it must not, or not where it must")
	}
	if fenceHolds(t, true) {
		t.Error("the fault nofence is not noticed")
	}
}

// sink is a snapshot in memory.
type sink struct{ bytes.Buffer }

func (*sink) Close() error  { return nil }
func (*sink) ID() string    { return "s" }
func (*sink) Cancel() error { return errors.New("cancelled") }

// TestSnapshotsAndTheLogMakeTheSameState applies the same log with snapshots at
// other points.
func TestSnapshotsAndTheLogMakeTheSameState(t *testing.T) {
	leader := newState(t, false)
	var log []*raft.Log
	for i := range uint64(60) {
		o := leader.o.Keyspace.NewOverlay()
		tx := o.Begin(int64(1e18) + int64(i)*1e9)
		take(tx, "a", 1)
		take(tx, "b", 2)
		take(tx, "c", 3)
		e := &raft.Log{Index: i + 1, Term: 1, Data: o.Append(AppendEntry(nil, Effects, 1, i+1, tx.Now()))}
		leader.Apply(e)
		log = append(log, e)
	}
	hash := func(f *State) uint64 {
		v, err := f.o.Keyspace.Freeze()
		if err != nil {
			t.Fatal(err)
		}
		return v.Hash()
	}
	want := hash(leader)
	for _, at := range []int{0, 1, 17, 59, 60} {
		a := newState(t, false)
		for _, e := range log[:at] {
			a.Apply(e)
		}
		snap, err := a.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range log[at:] { // while the snapshot is open
			a.Apply(e)
		}
		var s sink
		if err := snap.Persist(&s); err != nil {
			t.Fatal(err)
		}
		snap.Release()
		whole := bytes.Clone(s.Bytes())
		b := newState(t, false)
		if err := b.Restore(io.NopCloser(&s)); err != nil {
			t.Fatal(err)
		}
		for _, e := range log[at:] {
			b.Apply(e)
		}
		if x, y := hash(a), hash(b); x != want || y != want || b.fence != leader.fence {
			t.Errorf("with a snapshot after %d: hashes %x and %x, want %x", at, x, y, want)
		}
		for i := range whole {
			damaged := bytes.Clone(whole)
			damaged[i] ^= 0x41
			if _, err := CheckBackup(bytes.NewReader(damaged)); err == nil {
				t.Fatalf("with byte %d of %d changed it is accepted", i, len(whole))
			}
			if _, err := CheckBackup(bytes.NewReader(whole[:i])); err == nil {
				t.Fatalf("cut to %d of %d bytes it is accepted", i, len(whole))
			}
		}
	}
}

func FuzzParseEntry(f *testing.F) {
	f.Add(AppendEntry(nil, Effects, 1, 2, 3))
	f.Fuzz(func(t *testing.T, b []byte) {
		if e, err := parseEntry(b); err == nil {
			again := append(AppendEntry(nil, e.kind, e.term, e.n, e.time), e.payload...)
			if x, err := parseEntry(again); err != nil || x.term != e.term || x.n != e.n || x.time != e.time {
				t.Fatalf("%v becomes %v", e, x)
			}
		}
	})
}
