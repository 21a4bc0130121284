package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
)

func newLog(t disktest.T, path string, o Options) *Log {
	t.Helper()
	l, err := Open(path, o)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// sameLog compares a log with what it must hold.
func sameLog(t disktest.T, l *Log, want map[uint64]*raft.Log) {
	t.Helper()
	first, last, size := uint64(0), uint64(0), int64(0)
	for i, e := range want {
		if first == 0 || i < first {
			first = i
		}
		last = max(last, i)
		size += int64(len(e.Data))
		var got raft.Log
		if err := l.GetLog(i, &got); err != nil || got.Index != i || got.Term != e.Term || got.Type != e.Type || !bytes.Equal(got.Data, e.Data) || !bytes.Equal(got.Extensions, e.Extensions) {
			t.Fatalf("entry %d is %+v, %v", i, got, err)
		}
	}
	a, errA := l.FirstIndex()
	b, errB := l.LastIndex()
	if a != first || b != last || errA != nil || errB != nil {
		t.Fatalf("the log has entries %d to %d, want %d to %d; %v, %v", a, b, first, last, errA, errB)
	}
	a, errA = l.store.FirstIndex()
	b, errB = l.store.LastIndex()
	if a != first || b != last || errA != nil || errB != nil {
		t.Fatalf("the file has entries %d to %d, want %d to %d; %v, %v", a, b, first, last, errA, errB)
	}
	// A little is about right.
	n := int64(len(want))
	if got := l.Bytes(); got < size+n*50 || got > size+n*130 {
		t.Fatalf("the log counts %d bytes, of %d entries with %d", got, n, size)
	}
	var e raft.Log
	for _, i := range []uint64{first - 1, last + 1} {
		if err := l.GetLog(i, &e); err != raft.ErrLogNotFound {
			t.Fatalf("entry %d: %v", i, err)
		}
	}
}

// TestTheLogHoldsWhatWasStored does with a log what Raft does, restarts included.
func TestTheLogHoldsWhatWasStored(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	round := 0
	rapid.Check(t, func(t *rapid.T) {
		round++
		path := filepath.Join(root, fmt.Sprint(round))
		o := Options{NoSync: true}
		l := newLog(t, path, o)
		defer func() { _ = l.Close() }()
		want := map[uint64]*raft.Log{}
		conf := map[string][]byte{}
		last, term := uint64(0), uint64(1)
		store := func(t *rapid.T) {
			n := uint64(rapid.IntRange(1, 400).Draw(t, "entries"))
			es := disktest.Entries(last+1, last+n, term, rapid.SampledFrom([]int{0, 10, 3000}).Draw(t, "size"))
			es[0].Extensions = rapid.SliceOfN(rapid.Byte(), 0, 3).Draw(t, "extensions")
			if err := l.StoreLogs(es); err != nil {
				t.Fatal(err)
			}
			for _, e := range es {
				want[e.Index] = e
			}
			last += n
		}
		drop := func(t *rapid.T, lo, hi uint64) {
			if err := l.DeleteRange(lo, hi); err != nil {
				t.Fatal(err)
			}
			for i := range want {
				if lo <= i && i <= hi {
					delete(want, i)
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"store": store,
			"compact": func(t *rapid.T) {
				first, _ := l.FirstIndex()
				drop(t, first, first+uint64(rapid.IntRange(0, 700).Draw(t, "entries")))
			},
			"conflict": func(t *rapid.T) {
				if last > 0 {
					lo := last - min(last-1, uint64(rapid.IntRange(0, 700).Draw(t, "entries")))
					drop(t, lo, last)
					last, term = lo-1, term+1
				}
			},
			"install": func(t *rapid.T) { // a snapshot: then entries do not follow
				last += uint64(rapid.IntRange(1, 1000).Draw(t, "entries"))
				if rapid.Bool().Draw(t, "compact") {
					drop(t, 1, last)
				}
				store(t)
			},
			"vote": func(t *rapid.T) {
				key := rapid.SampledFrom([]string{"CurrentTerm", "LastVoteCand", "k"}).Draw(t, "key")
				conf[key] = rapid.SliceOf(rapid.Byte()).Draw(t, "value")
				if err := l.Set([]byte(key), conf[key]); err != nil {
					t.Fatal(err)
				}
			},
			"restart": func(t *rapid.T) {
				if err := l.Close(); err != nil {
					t.Fatal(err)
				}
				l = newLog(t, path, o)
			},
			"": func(t *rapid.T) {
				sameLog(t, l, want)
				for key, value := range conf {
					if got, err := l.Get([]byte(key)); err != nil || !bytes.Equal(got, value) {
						t.Fatalf("%q is %x, %v", key, got, err)
					}
				}
			},
		})
	})
}

// TestRaftKnowsWhatIsMissing: raft tells some errors by comparing them.
func TestRaftKnowsWhatIsMissing(t *testing.T) {
	l := newLog(t, filepath.Join(t.TempDir(), datadir.LogFile), Options{})
	if err := l.GetLog(1, new(raft.Log)); err != raft.ErrLogNotFound {
		t.Error(err)
	}
	if _, err := l.GetUint64([]byte("CurrentTerm")); err == nil || err.Error() != "not found" {
		t.Error(err)
	}
	must(t, l.SetUint64([]byte("CurrentTerm"), 1<<63+7))
	if n, err := l.GetUint64([]byte("CurrentTerm")); n != 1<<63+7 || err != nil {
		t.Error(n, err)
	}
	if err := l.Set([]byte("x"), []byte("x")); err != nil {
		t.Error(err)
	}
	if _, err := l.GetUint64([]byte("x")); err == nil {
		t.Error("a byte is a number")
	}
	must(t, l.Close())
}

// TestAnEntryStoredTwiceCountsOnce: the second takes the place of the first.
func TestAnEntryStoredTwiceCountsOnce(t *testing.T) {
	l := newLog(t, filepath.Join(t.TempDir(), datadir.LogFile), Options{NoSync: true})
	must(t, l.StoreLogs(disktest.Entries(1, 3, 1, 10_000)))
	must(t, l.StoreLog(disktest.Entry(2, 2, 10)))
	sameLog(t, l, map[uint64]*raft.Log{1: disktest.Entry(1, 1, 10_000), 2: disktest.Entry(2, 2, 10), 3: disktest.Entry(3, 1, 10_000)})
	must(t, l.Close())
}

// TestStoringLeavesTheEntriesAlone: raft sends them to others meanwhile.
func TestStoringLeavesTheEntriesAlone(t *testing.T) {
	l := newLog(t, filepath.Join(t.TempDir(), datadir.LogFile), Options{})
	ext := make([]byte, 1, 100)
	e := &raft.Log{Index: 1, Data: []byte("data"), Extensions: ext}
	must(t, l.StoreLog(e))
	if len(e.Extensions) != 1 || !bytes.Equal(ext[:100], make([]byte, 100)) {
		t.Errorf("an entry that was stored has extensions %x", e.Extensions[:10])
	}
	must(t, l.Close())
}

// TestACrashLeavesWhatWasStored: the file as it is after each write holds all that
// was told to be stored, and before, no part of it.
func TestACrashLeavesWhatWasStored(t *testing.T) {
	path := filepath.Join(t.TempDir(), datadir.LogFile)
	want := map[uint64]*raft.Log{}
	check := func() {
		image := newLog(t, disktest.CopyFile(t, path), Options{})
		sameLog(t, image, want)
		must(t, image.Close())
	}
	first := true
	o := Options{commit: func(do func() error) error {
		if first { // of the new file, which has no name yet
			first = false
			if err := do(); err != nil {
				return err
			}
			if _, err := os.Lstat(path); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the log has a name before it is complete: %v", err)
			}
			return nil
		}
		check()
		return do()
	}}
	l := newLog(t, path, o)
	last := uint64(0)
	for i := range uint64(20) {
		es := disktest.Entries(last+1, last+i%4+1, i, int(i*i*i*3))
		last += uint64(len(es))
		must(t, l.StoreLogs(es))
		for _, e := range es {
			want[e.Index] = e
		}
		check()
	}
	must(t, l.Close())
}

// TestEntriesAreStoredWhileOthersAreDeleted as raft does it: a snapshot's
// goroutine deletes.
func TestEntriesAreStoredWhileOthersAreDeleted(t *testing.T) {
	l := newLog(t, filepath.Join(t.TempDir(), datadir.LogFile), Options{NoSync: true})
	must(t, l.StoreLogs(disktest.Entries(1, 3000, 1, 10)))
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := uint64(3001); i <= 3500; i++ {
			if err := l.StoreLog(disktest.Entry(i, 2, 10)); err != nil {
				t.Error(err)
				return
			}
			var e raft.Log
			if err := l.GetLog(i, &e); err != nil {
				t.Error(err)
			}
			l.Bytes()
		}
	})
	wg.Go(func() {
		if err := l.DeleteRange(1, 2900); err != nil {
			t.Error(err)
		}
	})
	wg.Wait()
	want := map[uint64]*raft.Log{}
	for _, e := range append(disktest.Entries(2901, 3000, 1, 10), disktest.Entries(3001, 3500, 2, 10)...) {
		want[e.Index] = e
	}
	sameLog(t, l, want)
	must(t, l.Close())
}

// Raft compacts from two goroutines: after a snapshot of its own, and after one from the leader.
func TestOverlappingCompactions(t *testing.T) {
	eachStore(t, func(t *testing.T, store string) {
		l, want := newLog(t, filepath.Join(t.TempDir(), datadir.LogFile), Options{Store: store}), logModel{}
		defer l.Close()
		ok := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ok(l.StoreLogs(want.add(disktest.Entries(1, 30, 1, 10)...)))
		from, to, _ := l.nextDeleteBatch(1, 10, false)
		ok(l.DeleteRange(want.drop(1, 10)))
		ok(l.deleteBatch(from, to))
		ok(l.DeleteRange(want.drop(11, 20)))
		want.check(t, l)
	})
}
