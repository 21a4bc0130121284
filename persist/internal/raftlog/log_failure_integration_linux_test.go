//go:build integration

package raftlog

import (
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/snapshot"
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
	path := filepath.Join(dir, datadir.LogFile)
	l := newLog(t, path, Options{Store: store})
	must(t, l.StoreLog(disktest.Entry(1, 1, 1000)))

	snapshotDir := filepath.Join(dir, datadir.SnapshotDir)
	s, err := snapshot.Open(snapshotDir, snapshot.Options{})
	must(t, err)
	disktest.WriteSnapshot(t, s, 1, 100_000)
	if _, err := disktest.TryWriteSnapshot(s, 9, 8<<20); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a snapshot on a full disk: %v", err)
	}
	if got := disktest.ListDir(t, snapshotDir); len(got) != 1 {
		t.Errorf("a snapshot that did not fit has left %q", got)
	}

	want := logModel{1: disktest.Entry(1, 1, 1000)}
	for i := uint64(2); err == nil; i++ {
		e := disktest.Entry(i, 1, 40<<10)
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
		want.add(disktest.Entry(uint64(len(want)+1), 1, 40<<10))
	}
	must(t, l.Close())
	other := map[string]string{Bolt: WAL, WAL: Bolt}[store]
	if _, err := Open(path, Options{Store: other}); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a conversion on a full disk: %v", err)
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_REMOUNT, "size=64m"); err != nil {
		t.Fatal(err)
	}
	l = newLog(t, path, Options{})
	want.check(t, l)
	must(t, l.StoreLog(disktest.Entry(uint64(len(want)+1), 1, 10)))
	must(t, l.Close())
	if got := disktest.VerifySnapshots(t, s, func(uint64) int { return 100_000 }); len(got) != 1 {
		t.Errorf("%v are listed", got)
	}
}
