package persist

import (
	"io"
	"os"
	"path/filepath"
	"testing"
)

// tar or rsync would take the end of a truncated file for that of the snapshot.
func TestAnotherProgramCopiesARemovedSnapshotWhole(t *testing.T) {
	t.Parallel()
	s := newSnapshots(t, t.TempDir(), SnapshotOptions{Retain: 1})
	path := filepath.Join(s.dir, writeSnapshot(t, s, 5, largeSnapshot)+snapshotSuffix)
	size := sizeOf(t, path)
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	writeSnapshot(t, s, 6, 100)
	if copied, err := io.Copy(io.Discard, f); err != nil || copied != size {
		t.Errorf("%d of %d bytes were copied, %v", copied, size, err)
	}
}
