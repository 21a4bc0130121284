package raftlog

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// logImage is the content of the files of a data directory.
type logImage map[string][]byte

func readLogImage(t *testing.T, path string) logImage {
	image, dir := logImage{}, os.DirFS(filepath.Dir(path))
	must(t, fs.WalkDir(dir, ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			image[name], err = fs.ReadFile(dir, name)
		}
		return err
	}))
	return image
}

// write returns the path of the log in a new directory.
func (m logImage) write(t *testing.T) string {
	dir := t.TempDir()
	for name, b := range m {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
	}
	return filepath.Join(dir, datadir.LogFile)
}

// with replaces a file, or with nil removes it.
func (m logImage) with(name string, b []byte) logImage {
	m = maps.Clone(m)
	if b == nil {
		delete(m, name)
	} else {
		m[name] = b
	}
	return m
}

// recovers wants the image to open as one of the models, and to keep an append over another crash.
func (m logImage) recovers(t *testing.T, store string, models ...logModel) {
	t.Helper()
	path := m.write(t)
	l := newLog(t, path, Options{Store: store, segmentSize: 4096})
	want := maps.Clone(models[max(0, slices.IndexFunc(models, func(m logModel) bool { return m.matches(l) }))])
	want.check(t, l)
	_, last := l.Bounds()
	must(t, l.StoreLogs(want.add(disktest.Entry(last+1, 9, 300))))
	l.crash()
	l = newLog(t, path, Options{})
	defer l.Close()
	want.check(t, l)
	n := 1
	if l.wal != nil {
		n += len(l.wal.segments)
	}
	if left := readLogImage(t, path); len(left) != n {
		t.Fatalf("files are left over: %q", slices.Sorted(maps.Keys(left)))
	}
}

// refused reports whether the image is refused and left untouched. Otherwise it must hold want.
func (m logImage) refused(t *testing.T, want logModel) bool {
	t.Helper()
	path := m.write(t)
	l, err := Open(path, Options{})
	if err == nil {
		defer l.Close()
		want.check(t, l)
	} else if !errors.Is(err, fileerr.ErrDamaged) || !maps.EqualFunc(m, readLogImage(t, path), bytes.Equal) {
		t.Fatalf("the wrong error, or files were changed: %v", err)
	}
	return err != nil
}

// A power loss keeps any subset of the sectors that were written since the last sync.
func TestLogSurvivesTornWrites(t *testing.T) { tearLogWrites(t, 1) }

func tearLogWrites(t *testing.T, tearsPerWrite int) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		const sector = 512
		rng, path := rand.New(rand.NewPCG(1, 2)), filepath.Join(t.TempDir(), datadir.LogFile)
		var before logImage
		l := newLog(t, path, Options{Store: store, segmentSize: 4096, step: func(step string) error {
			if step == "write" {
				before = readLogImage(t, path)
			}
			return nil
		}})
		defer l.Close()
		want := logModel{}
		for i := uint64(1); i < 24; i += 3 {
			old := maps.Clone(want)
			before = readLogImage(t, path)
			must(t, l.StoreLogs(want.add(disktest.Entries(i, i+2, 1, 300+50*int(i))...)))
			for name, after := range readLogImage(t, path) {
				if filepath.Base(name) == spareName || before[name] == nil || bytes.Equal(before[name], after) || (name == datadir.LogFile) != (store == Bolt) {
					continue
				}
				for range tearsPerWrite {
					torn, at := make([]byte, len(after)), 0
					copy(torn, before[name])
					if store == Bolt {
						at = 2 * boltdb.PageSize // its meta page follows a sync
					}
					for ; at < len(after); at += sector {
						if rng.IntN(4) > 0 {
							copy(torn[at:], after[at:min(at+sector, len(after))])
						}
					}
					before.with(name, torn).recovers(t, "", old, want)
				}
			}
		}
	})
}

// sampleWAL has a compacted, a truncated, a full and an open segment. early is from before the later ones.
func sampleWAL(t *testing.T) (early, crashed, closed logImage, want logModel) {
	path, want := filepath.Join(t.TempDir(), datadir.LogFile), logModel{}
	l := newLog(t, path, Options{Store: WAL, segmentSize: 1024})
	fill := func(from, to, term uint64) logImage {
		for _, e := range want.add(disktest.Entries(from, to, term, 75)...) {
			must(t, l.StoreLog(e))
		}
		l.wal.files.deleteSpareSegment()
		return readLogImage(t, path)
	}
	early = fill(1, 12, 1)
	must(t, errors.Join(l.DeleteRange(want.drop(1, 2)), l.DeleteRange(want.drop(11, 12))))
	crashed = fill(11, 22, 2)
	must(t, l.Close())
	return early, crashed, readLogImage(t, path), want
}

func TestWALWithALostFileIsRefused(t *testing.T) {
	t.Parallel()
	early, crashed, _, want := sampleWAL(t)
	_, other, _, _ := sampleWAL(t)
	bolt := filepath.Join(t.TempDir(), datadir.LogFile)
	must(t, newLog(t, bolt, Options{}).Close())
	cases := map[string]logImage{
		"no segments":      {datadir.LogFile: crashed[datadir.LogFile]},
		"an older raft.db": crashed.with(datadir.LogFile, early[datadir.LogFile]),
		"a bolt log":       crashed.with(datadir.LogFile, readLogImage(t, bolt)[datadir.LogFile]),
	}
	for name, b := range crashed {
		cases[name+" missing"] = crashed.with(name, nil)
		cases[name+" emptied"] = crashed.with(name, b[:0])
		cases[name+" truncated"] = crashed.with(name, b[:len(b)/4])
		cases[name+" of another log"] = crashed.with(name, other[name])
		if name != datadir.LogFile {
			cases[name+" zeroed"] = crashed.with(name, make([]byte, len(b)))
		}
	}
	for name, image := range cases {
		t.Run(name, func(t *testing.T) {
			if !image.refused(t, want) {
				t.Error("accepted")
			}
		})
	}
	if c, err := datadir.Scan(filepath.Dir(crashed.with(datadir.LogFile, nil).write(t))); !c.RaftLog {
		t.Errorf("segments alone are not seen: %v", err)
	}
}

func TestWALDamageIsNoTornWrite(t *testing.T) {
	t.Parallel()
	_, crashed, closed, want := sampleWAL(t)
	for name, whole := range crashed.with(datadir.LogFile, nil) {
		// Each append has 144 bytes, from its entry frame to its commit frame.
		lastAppend := bytes.Index(whole, want[22].Data) - recordHeader - frameHeader
		for at := range whole {
			header := slices.Contains([]int{0, 4, 136}, (at-32)%144)
			if !header && at%61 != 0 {
				continue
			}
			b, image := bytes.Clone(whole), crashed
			b[at] ^= 1 << (at % 7)
			if lastAppend > 0 && at >= lastAppend {
				image = closed // after a crash, this cannot be told from a torn write
			}
			image.with(name, b).refused(t, want)
		}
	}
}

// At each step in turn the process crashes, or else the disk is full.
func TestLogFailsAtEveryStep(t *testing.T) {
	t.Parallel()
	for failAt := 1; ; failAt++ {
		path, steps := filepath.Join(t.TempDir(), datadir.LogFile), 0
		var crashed logImage
		o := Options{Store: WAL, segmentSize: 1024, step: func(string) error {
			steps++
			if steps != failAt {
				return nil
			}
			crashed = readLogImage(t, path)
			return syscall.ENOSPC
		}}
		var l *Log
		var old logModel
		want := logModel{}
		open := func(store string) (err error) {
			o.Store = store
			l, err = Open(path, o)
			return err
		}
		var err error
		for _, op := range []func() error{
			func() error { return open(WAL) },
			func() error { return l.StoreLogs(want.add(disktest.Entries(1, 3, 1, 400)...)) },
			func() error { return l.StoreLogs(want.add(disktest.Entries(4, 6, 1, 10)...)) },
			func() error { return l.DeleteRange(want.drop(6, 6)) },
			func() error { return l.StoreLogs(want.add(disktest.Entries(20, 21, 2, 10)...)) },
			func() error { return l.DeleteRange(want.drop(1, 4)) },
			func() error { l.crash(); return open(Bolt) },
			func() error { l.crash(); return open(WAL) },
		} {
			old = maps.Clone(want)
			if err = op(); err != nil {
				break
			}
		}
		if l != nil {
			if err != nil && (l.StoreLog(disktest.Entry(30, 3, 1)) == nil || l.Set([]byte("vote"), nil) == nil) {
				t.Fatalf("step %d: a write succeeds after a failure", failAt)
			}
			l.crash()
		}
		if crashed == nil {
			must(t, err)
			return
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("step %d: %v", failAt, err)
		}
		crashed.recovers(t, "", old, want)
		crashed.recovers(t, o.Store, old, want)
		readLogImage(t, path).recovers(t, "", old, want)
	}
}

// INFO and replication must not wait for a hung disk, nor see an entry before its sync.
func TestLogIsReadWhileAWriteHangs(t *testing.T) {
	eachStore(t, func(t *testing.T, store string) {
		l, want := newLog(t, filepath.Join(t.TempDir(), datadir.LogFile), Options{Store: store, segmentSize: 1024}), logModel{}
		defer l.crash()
		must(t, l.StoreLogs(want.add(disktest.Entries(1, 3, 1, 10)...)))
		if store == Bolt {
			l.commit = func(do func() error) error { want.check(t, l); return do() }
		} else {
			l.wal.files.o.step = func(string) error { want.check(t, l); return nil }
		}
		must(t, l.StoreLog(disktest.Entry(4, 1, 10)))
	})
}
