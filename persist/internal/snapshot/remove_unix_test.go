//go:build unix

package snapshot

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/durable"
)

const largeSnapshot = 2*durable.FreeBytes + 1000

// It runs alone, because a process that another test starts has all files open for a moment.
func TestAnOldSnapshotIsFreedInSteps(t *testing.T) {
	var path string
	var left int64
	s := newStore(t, t.TempDir(), Options{Retain: 1, truncate: func(f *os.File, size int64) error {
		if _, err := os.Lstat(path); err == nil {
			t.Error("a snapshot is cut short while it has its name")
		}
		if left-size > durable.FreeBytes {
			t.Errorf("%d bytes are freed at once", left-size)
		}
		left = size
		return f.Truncate(size)
	}})
	id := disktest.WriteSnapshot(t, s, 5, largeSnapshot)
	path = filepath.Join(s.dir, id+fileSuffix)
	left = disktest.FileSize(t, path)
	_, _, err := disktest.ReadSnapshot(s, id) // a reader that has finished does not count
	must(t, err)
	disktest.WriteSnapshot(t, s, 6, 100)
	if left > durable.FreeBytes {
		t.Errorf("the last %d bytes are freed at once", left)
	}
}

func TestARemovedSnapshotIsReadToItsEnd(t *testing.T) {
	t.Parallel()
	s := newStore(t, t.TempDir(), Options{Retain: 1})
	id := disktest.WriteSnapshot(t, s, 5, largeSnapshot)
	_, r, err := s.Open(id)
	must(t, err)
	defer r.Close()
	_, other, err := s.Open(id)
	must(t, err)
	must(t, other.Close())
	_ = other.Close() // Raft may close twice, which must not count for r
	disktest.WriteSnapshot(t, s, 6, 100)
	if got := disktest.ListDir(t, s.dir); len(got) != 1 {
		t.Errorf("the folder has %q", got)
	}
	if b, err := io.ReadAll(r); err != nil || !bytes.Equal(b, disktest.RandomBytes(5, largeSnapshot)) {
		t.Errorf("%d bytes, %v", len(b), err)
	}
}

func TestAHardLinkKeepsARemovedSnapshot(t *testing.T) {
	t.Parallel()
	s := newStore(t, t.TempDir(), Options{Retain: 1})
	disktest.WriteSnapshot(t, s, 5, largeSnapshot)
	linked := newStore(t, crashImage(t, s.dir), Options{})
	disktest.WriteSnapshot(t, s, 6, 100)
	if got := disktest.VerifySnapshots(t, linked, func(uint64) int { return largeSnapshot }); len(got) != 1 {
		t.Errorf("%v are listed", got)
	}
}
