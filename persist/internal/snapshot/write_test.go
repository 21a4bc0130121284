package snapshot

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// crashImage is a folder as a crash would leave it now. Its files are the same ones:
// whoever writes them must wait until the image was looked at.
func crashImage(t *testing.T, dir string) string {
	t.Helper()
	to := t.TempDir()
	for _, name := range disktest.ListDir(t, dir) {
		must(t, os.Link(filepath.Join(dir, name), filepath.Join(to, name)))
	}
	return to
}

// TestACrashAtAnyStepLeavesWholeSnapshots looks at the folder before and after
// every write, sync and rename: there is the snapshot of before, or both,
// and a file gets its name after all of it was synced.
func TestACrashAtAnyStepLeavesWholeSnapshots(t *testing.T) {
	t.Parallel()
	const size = 2*durable.SyncBytes + 1000
	dir := t.TempDir()
	disktest.WriteSnapshot(t, newStore(t, dir, Options{}), 5, 10_000)
	var steps []string
	look := func(step string) {
		steps = append(steps, step)
		s := newStore(t, crashImage(t, dir), Options{})
		got := disktest.VerifySnapshots(t, s, func(i uint64) int {
			if i == 5 {
				return 10_000
			}
			return size
		})
		if want := []uint64{5}; !slices.Equal(got, want) && !slices.Equal(got, []uint64{9, 5}) {
			t.Errorf("after %q: %v", steps, got)
		}
		if got := disktest.ListDir(t, s.dir); slices.ContainsFunc(got, func(n string) bool { return strings.HasSuffix(n, datadir.TempSuffix) }) {
			t.Errorf("after %q what is unfinished stays: %q", steps, got)
		}
	}
	disk := &durable.Disk{
		Sync: func(f *os.File) error { look("sync"); return durable.Default.Sync(f) },
		Place: func(tmp, dest string) error {
			look("place")
			defer look("placed")
			return os.Rename(tmp, dest)
		},
		SyncDir: func(dir string) error { look("folder"); return durable.Default.SyncDir(dir) },
	}
	o := Options{disk: disk, write: func(do func() error) error {
		err := do()
		look("write")
		return err
	}}
	if _, err := disktest.TryWriteSnapshot(newStore(t, dir, o), 9, size); err != nil {
		t.Fatal(err)
	}
	look("done")
	syncs := 0
	for i, step := range steps {
		if step == "sync" {
			syncs++
		}
		if step == "place" && !slices.Equal(steps[i-1:], []string{"sync", "place", "placed", "folder", "done"}) {
			t.Errorf("the snapshot gets its name in the wrong order: %q", steps)
		}
	}
	if syncs != 3 {
		t.Errorf("%d syncs of %d bytes, want one each %d and one at the end", syncs, size, durable.SyncBytes)
	}
}

// Whoever writes gigabytes to a broken sink learns of it before the end. A later sync would succeed, although the system
// has dropped the data.
func TestWritesEndWhenTheDiskHasFailed(t *testing.T) {
	failure := disktest.ErrDisk
	disk := &durable.Disk{Place: os.Rename, SyncDir: durable.Default.SyncDir, Sync: func(*os.File) error {
		err := failure
		failure = nil
		return err
	}}
	s := newStore(t, t.TempDir(), Options{disk: disk})
	sink, err := s.Create(1, 9, 3, disktest.Nodes, 1, nil)
	must(t, err)
	for range 2 {
		if _, err := sink.Write(make([]byte, 2*durable.SyncBytes)); !errors.Is(err, disktest.ErrDisk) {
			t.Errorf("Write: %v", err)
		}
	}
	if err := sink.Close(); !errors.Is(err, disktest.ErrDisk) {
		t.Errorf("Close: %v", err)
	}
	if left := disktest.ListDir(t, s.dir); len(left) > 0 {
		t.Errorf("%q is left", left)
	}
}

func TestASnapshotThatWasCutShortMeanwhileGetsNoName(t *testing.T) {
	s := newStore(t, t.TempDir(), Options{})
	sink, err := s.Create(1, 9, 3, disktest.Nodes, 1, nil)
	must(t, err)
	must(t, disktest.WriteInPieces(sink, 1, make([]byte, chunkPayload+1)))
	must(t, os.Truncate(sink.(*fileSink).tmp, 0))
	if err := sink.Close(); !errors.Is(err, fileerr.ErrDamaged) {
		t.Errorf("Close: %v", err)
	}
	if left := disktest.ListDir(t, s.dir); len(left) > 0 {
		t.Errorf("%q is left", left)
	}
}

func TestLittleOfASnapshotIsEverUnsynced(t *testing.T) {
	t.Parallel()
	synced := int64(2 * boltdb.PageSize) // the meta pages are a hole until the end
	disk := &durable.Disk{Place: os.Rename, SyncDir: durable.Default.SyncDir, Sync: func(f *os.File) error {
		size := disktest.FileSize(t, f.Name())
		if size-synced > 1<<20 {
			t.Errorf("a sync of %d bytes", size-synced)
		}
		synced = size
		return nil
	}}
	s := newStore(t, t.TempDir(), Options{disk: disk})
	id := disktest.WriteSnapshot(t, s, 7, 5<<20)
	if size := disktest.FileSize(t, filepath.Join(s.dir, id+fileSuffix)); synced != size {
		t.Errorf("%d of %d bytes were synced", synced, size)
	}
}
