package raftlog

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/segment"
	"pgregory.net/rapid"

	"github.com/stint-dev/stint/persist/internal/codec"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
)

var logStores = []string{Bolt, WAL}

func eachStore(t *testing.T, f func(t *testing.T, store string)) {
	for _, store := range logStores {
		t.Run(store, func(t *testing.T) { f(t, store) })
	}
}

// logModel is what a log must hold.
type logModel map[uint64]*raft.Log

func (m logModel) add(es ...*raft.Log) []*raft.Log {
	for _, e := range es {
		m[e.Index] = e
	}
	return es
}

func (m logModel) drop(lo, hi uint64) (uint64, uint64) {
	maps.DeleteFunc(m, func(i uint64, _ *raft.Log) bool { return lo <= i && i <= hi })
	return lo, hi
}

func (m logModel) matches(l *Log) bool {
	var got raft.Log
	for i, e := range m {
		if !l.HasRange(i, i) || l.GetLog(i, &got) != nil || got.Index != i || got.Term != e.Term || got.Type != e.Type ||
			!bytes.Equal(got.Data, e.Data) || !bytes.Equal(got.Extensions, e.Extensions) || !got.AppendedAt.Equal(e.AppendedAt) {
			return false
		}
		for _, near := range []uint64{i - 1, i + 1} {
			if m[near] == nil && l.GetLog(near, &got) != raft.ErrLogNotFound {
				return false
			}
		}
	}
	return len(l.entries) == len(m)
}

func (m logModel) check(t disktest.T, l *Log) {
	t.Helper()
	if first, last := l.Bounds(); !m.matches(l) {
		t.Fatalf("the log has %d entries from %d to %d, which differ from the %d stored", len(l.entries), first, last, len(m))
	}
}

// crash closes a log without writing anything.
func (l *Log) crash() {
	l.failed = os.ErrClosed
	_ = l.Close()
}

func TestWALAgainstAModel(t *testing.T) {
	t.Parallel()
	outer := t
	rapid.Check(t, func(t *rapid.T) {
		ok := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		path := filepath.Join(outer.TempDir(), datadir.LogFile)
		l := newLog(t, path, Options{Store: WAL, segmentSize: 4096})
		defer func() { _ = l.Close() }()
		want, last, term := logModel{}, uint64(0), uint64(1)
		ok(l.SetUint64([]byte("CurrentTerm"), term))
		count := rapid.Uint64Range(1, 12)
		store := func(t *rapid.T) {
			es := disktest.Entries(last+1, last+count.Draw(t, "entries"), term, rapid.IntRange(0, 2500).Draw(t, "size"))
			es[0].Extensions, es[0].Type, es[0].AppendedAt = []byte("ext"), raft.LogConfiguration, time.Unix(1e9, 7)
			ok(l.StoreLogs(want.add(es...)))
			last += uint64(len(es))
		}
		t.Repeat(map[string]func(*rapid.T){
			"store": store, "store more": store,
			"compact": func(t *rapid.T) { ok(l.DeleteRange(want.drop(0, rapid.Uint64Range(0, last).Draw(t, "to")))) },
			"conflict": func(t *rapid.T) {
				keep := last - min(last, count.Draw(t, "entries"))
				ok(l.DeleteRange(want.drop(keep+1, last)))
				last, term = keep, term+1
				ok(l.SetUint64([]byte("CurrentTerm"), term))
			},
			"install a snapshot": func(t *rapid.T) { last += count.Draw(t, "gap") },
			"restart": func(t *rapid.T) {
				if rapid.Bool().Draw(t, "crash") {
					l.crash()
				} else {
					ok(l.Close())
				}
				was, to := l.Store(), rapid.SampledFrom([]string{"", WAL, WAL, Bolt}).Draw(t, "store")
				l = newLog(t, path, Options{Store: to, segmentSize: 4096})
				if got, err := l.GetUint64([]byte("CurrentTerm")); got != term || l.Store() != cmp.Or(to, was) {
					t.Fatalf("term %d on %s: %v", got, l.Store(), err)
				}
			},
			"": func(t *rapid.T) {
				want.check(t, l)
				names, err := datadir.ListSegments(l.walDir)
				ok(err)
				if (l.wal == nil && len(names) > 0) || (l.wal != nil && len(names) != len(l.wal.segments)) || len(names) > len(want)+1 {
					t.Fatalf("segments are left over: %q", names)
				}
			},
		})
	})
}

// Records and appends of exactly raft-wal's read-ahead must not be cut short.
func TestWALEntrySizes(t *testing.T) {
	for _, size := range []int{2<<10 - frameHeader, 2 << 10, 64<<10 - 2*frameHeader - 56, 64<<10 - frameHeader, 64 << 10, maxSegment + 1} {
		path, want := filepath.Join(t.TempDir(), datadir.LogFile), logModel{}
		l := newLog(t, path, Options{Store: WAL})
		l.wal.id = codec.Order.Uint64([]byte{1, 0, 0, 0, 9, 0, 0, 0}) // looks like a short frame
		must(t, l.StoreLogs(want.add(disktest.Entry(1, 1, 0))))
		must(t, l.StoreLogs(want.add(disktest.Entry(2, 1, 0), disktest.Entry(3, 1, size-recordHeader))))
		l.crash()
		l = newLog(t, path, Options{})
		want.check(t, l)
		must(t, l.Close())
	}
}

func TestWALRefusesWhatItCannotHold(t *testing.T) {
	for name, f := range map[string]func(*Log) error{
		"an overwrite": func(l *Log) error { return l.StoreLog(disktest.Entry(3, 2, 1)) },
		"a gap in a batch": func(l *Log) error {
			return l.StoreLogs([]*raft.Log{disktest.Entry(4, 1, 1), disktest.Entry(6, 1, 1)})
		},
		"a hole":       func(l *Log) error { return l.DeleteRange(2, 2) },
		"a huge entry": func(l *Log) error { return l.StoreLog(&raft.Log{Index: 4, Data: make([]byte, segment.MaxEntrySize)}) },
	} {
		path, want := filepath.Join(t.TempDir(), datadir.LogFile), logModel{}
		l := newLog(t, path, Options{Store: WAL})
		must(t, l.StoreLogs(want.add(disktest.Entries(1, 3, 1, 1)...)))
		if f(l) == nil {
			t.Errorf("%s is accepted", name)
		}
		must(t, l.Close())
		l = newLog(t, path, Options{})
		want.check(t, l)
		must(t, l.Close())
	}
}

func TestWALBounds(t *testing.T) {
	l := newLog(t, filepath.Join(t.TempDir(), datadir.LogFile), Options{Store: WAL})
	defer l.Close()
	used := func() (n int64) {
		l.wal.files.deleteSpareSegment()
		for _, name := range disktest.ListDir(t, l.walDir) {
			info, err := os.Stat(filepath.Join(l.walDir, name))
			must(t, err)
			n += info.Size()
		}
		return n
	}
	es, got := []*raft.Log{disktest.Entry(0, 1, 100)}, new(raft.Log)
	next := func() {
		es[0].Index++
		must(t, errors.Join(l.StoreLogs(es), l.GetLog(es[0].Index, got)))
	}
	if n := testing.AllocsPerRun(200, next); n > 4 {
		t.Errorf("%v allocations to append an entry and read it back", n)
	}
	if n := used(); n != minSegment {
		t.Errorf("a short log takes %d bytes", n)
	}
	es[0].Data = make([]byte, 100<<10)
	for range 130 {
		next()
	}
	if n := len(l.wal.recent.records); n != cacheBytes/len(es[0].Data) {
		t.Errorf("%d records are cached", n)
	}
	must(t, l.DeleteRange(1, es[0].Index-1))
	if n := used(); n != maxSegment {
		t.Errorf("a compacted log takes %d bytes", n)
	}
}

// Raft appends, compacts and replicates in different goroutines.
func TestWALConcurrentUse(t *testing.T) {
	l := newLog(t, filepath.Join(t.TempDir(), datadir.LogFile), Options{Store: WAL, segmentSize: 4096})
	defer l.Close()
	compact, read, done := make(chan uint64, 8), make(chan uint64, 8), make(chan error)
	each := func(c chan uint64, f func(uint64) error) {
		var err error
		for i := range c {
			err = cmp.Or(err, f(i))
		}
		done <- err
	}
	go each(compact, func(i uint64) error { return l.DeleteRange(0, i-1) })
	go each(read, func(i uint64) error {
		if err := l.GetLog(i, new(raft.Log)); err != raft.ErrLogNotFound {
			return err
		}
		return nil
	})
	for _, e := range disktest.Entries(1, 300, 1, 500) {
		must(t, l.StoreLog(e))
		compact <- e.Index
		read <- e.Index
	}
	close(compact)
	close(read)
	must(t, errors.Join(<-done, <-done))
	logModel{300: disktest.Entry(300, 1, 500)}.check(t, l)
}

func FuzzWALFormat(f *testing.F) {
	f.Add(encodeRecord(7, 1, disktest.Entry(1, 1, 10)))
	f.Add((&wal{segments: make([]walSegment, 2)}).encodeManifest())
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _, _ = parseManifest(b)
		latestAppendIndex(b, 7)
		b = bytes.Clone(b)
		if len(b) >= recordHeader {
			codec.Order.PutUint32(b[20:], codec.Checksum(b[24:]))
		}
		var e raft.Log
		if decodeRecord(b, 7, 1, &e) == nil && !bytes.Equal(b, encodeRecord(7, codec.Order.Uint64(b[8:]), &e)) {
			t.Fatalf("%x is read as %+v", b, e)
		}
	})
}
