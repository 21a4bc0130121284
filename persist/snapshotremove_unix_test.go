//go:build unix

package persist

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"
)

const largeSnapshot = 2*freeBytes + 1000

// It runs alone, because a process that another test starts has all files open for a moment.
func TestAnOldSnapshotIsFreedInSteps(t *testing.T) {
	var path string
	var left int64
	s := newSnapshots(t, t.TempDir(), SnapshotOptions{Retain: 1, truncate: func(f *os.File, size int64) error {
		if _, err := os.Lstat(path); err == nil {
			t.Error("a snapshot is cut short while it has its name")
		}
		if left-size > freeBytes {
			t.Errorf("%d bytes are freed at once", left-size)
		}
		left = size
		return f.Truncate(size)
	}})
	id := writeSnapshot(t, s, 5, largeSnapshot)
	path = filepath.Join(s.dir, id+snapshotSuffix)
	left = sizeOf(t, path)
	_, _, err := readSnapshot(s, id) // a reader that has finished does not count
	must(t, err)
	writeSnapshot(t, s, 6, 100)
	if left > freeBytes {
		t.Errorf("the last %d bytes are freed at once", left)
	}
}

func TestARemovedSnapshotIsReadToItsEnd(t *testing.T) {
	t.Parallel()
	s := newSnapshots(t, t.TempDir(), SnapshotOptions{Retain: 1})
	id := writeSnapshot(t, s, 5, largeSnapshot)
	_, r, err := s.Open(id)
	must(t, err)
	defer r.Close()
	_, other, err := s.Open(id)
	must(t, err)
	must(t, other.Close())
	_ = other.Close() // Raft may close twice, which must not count for r
	writeSnapshot(t, s, 6, 100)
	if got := files(t, s.dir); len(got) != 1 {
		t.Errorf("the folder has %q", got)
	}
	if b, err := io.ReadAll(r); err != nil || !bytes.Equal(b, randomBytes(5, largeSnapshot)) {
		t.Errorf("%d bytes, %v", len(b), err)
	}
}

func TestAHardLinkKeepsARemovedSnapshot(t *testing.T) {
	t.Parallel()
	s := newSnapshots(t, t.TempDir(), SnapshotOptions{Retain: 1})
	writeSnapshot(t, s, 5, largeSnapshot)
	linked := newSnapshots(t, crashImage(t, s.dir), SnapshotOptions{})
	writeSnapshot(t, s, 6, 100)
	if got := listed(t, linked, func(uint64) int { return largeSnapshot }); len(got) != 1 {
		t.Errorf("%v are listed", got)
	}
}
