package watch

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// On ext4, the second of two renames brings the first inode number back.
func TestAFileThatIsRenamedIntoPlaceTwiceIsComplete(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	write(t, path, "a\nb\nc\n")
	r := newRig(t, path)
	modTime := func() time.Time {
		info, err := os.Stat(path)
		must(t, err)
		return info.ModTime()
	}
	for first := modTime(); !modTime().After(first); { // the file system's clock ticks every few milliseconds
		r.edit("a\nb\nc\n")
	}
	r.rename("a\nb\n")
	r.rename("a\n")
	must(t, r.Reload(t.Context(), Signal))
	if r.inUse != "a\n" {
		t.Errorf("%q is in use", r.inUse)
	}
}
