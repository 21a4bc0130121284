package persist

import (
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"
	"testing"
)

// TestAFullDiskIsToldApart fills a file system of its own, which only root may
// mount.
func TestAFullDiskIsToldApart(t *testing.T) { eachStore(t, testFullDisk) }

func testFullDisk(t *testing.T, store string) {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=3m"); err != nil {
		t.Skipf("needs CAP_SYS_ADMIN to mount a small file system: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	path := filepath.Join(dir, LogFileName)
	l := newLog(t, path, LogOptions{Store: store})
	must(t, l.StoreLog(entry(1, 1, 1000)))

	s := newSnapshots(t, filepath.Join(dir, SnapshotDir), SnapshotOptions{})
	writeSnapshot(t, s, 1, 100_000)
	if _, err := tryWrite(s, 9, 8<<20); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a snapshot on a full disk: %v", err)
	}
	if got := files(t, s.dir); len(got) != 1 {
		t.Errorf("a snapshot that did not fit has left %q", got)
	}

	want := logModel{1: entry(1, 1, 1000)}
	var err error
	for i := uint64(2); err == nil; i++ {
		e := entry(i, 1, 40<<10)
		if err = l.StoreLog(e); err == nil {
			want[i] = e
		}
		if i > 1000 {
			t.Fatal("40 MB fit onto a disk of 3 MiB")
		}
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("an entry on a full disk: %v", err)
	}
	// The append that fills a segment is stored, and fails because the next segment does not fit. But while that
	// one is being written in the background, there is no room for the append itself.
	if failed := new(fs.PathError); errors.As(err, &failed) && filepath.Base(failed.Path) == spareName {
		want.add(entry(uint64(len(want)+1), 1, 40<<10))
	}
	must(t, l.Close())
	other := map[string]string{LogBolt: LogWAL, LogWAL: LogBolt}[store]
	if _, err := OpenLog(path, LogOptions{Store: other}); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a conversion on a full disk: %v", err)
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_REMOUNT, "size=64m"); err != nil {
		t.Fatal(err)
	}
	l = newLog(t, path, LogOptions{})
	want.check(t, l)
	must(t, l.StoreLog(entry(uint64(len(want)+1), 1, 10)))
	must(t, l.Close())
	if got := listed(t, s, func(uint64) int { return 100_000 }); len(got) != 1 {
		t.Errorf("%v are listed", got)
	}
}
