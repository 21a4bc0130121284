package snapshot

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stint-dev/stint/persist/internal/disktest"
)

// tar or rsync would take the end of a truncated file for that of the snapshot.
func TestAnotherProgramCopiesARemovedSnapshotWhole(t *testing.T) {
	t.Parallel()
	s := newStore(t, t.TempDir(), Options{Retain: 1})
	path := filepath.Join(s.dir, disktest.WriteSnapshot(t, s, 5, largeSnapshot)+fileSuffix)
	size := disktest.FileSize(t, path)
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	disktest.WriteSnapshot(t, s, 6, 100)
	if copied, err := io.Copy(io.Discard, f); err != nil || copied != size {
		t.Errorf("%d of %d bytes were copied, %v", copied, size, err)
	}
}
