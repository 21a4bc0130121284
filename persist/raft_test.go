package persist

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stint-dev/stint/persist/internal/disktest"
)

func TestADirectoryOfTheOtherDurabilityIsRefused(t *testing.T) {
	for _, name := range []string{LogFileName, "snapshots/one", "import.stint", FileName} {
		dir := t.TempDir()
		must(t, os.Mkdir(filepath.Join(dir, SnapshotDir), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		before := disktest.ListDir(t, dir)
		var err error
		if name == FileName {
			_, err = OpenLog(filepath.Join(dir, LogFileName), LogOptions{})
		} else {
			_, err = Open(dir, Options{})
		}
		if !errors.Is(err, ErrForeign) || !slices.Equal(disktest.ListDir(t, dir), before) {
			t.Errorf("with %s: %v, and the directory has %v", name, err, disktest.ListDir(t, dir))
		}
		must(t, os.Remove(filepath.Join(dir, name)))
		st, err := Open(dir, Options{}) // an empty snapshot directory is no state
		must(t, err)
		must(t, st.Close())
	}
}
