package persist

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stint-dev/stint/persist/internal/disktest"
)

func TestOpenLogPassesItsOptionsOn(t *testing.T) {
	var logged bytes.Buffer
	path := filepath.Join(t.TempDir(), LogFileName)
	for _, store := range []string{LogWAL, LogBolt} {
		log, err := OpenLog(path, LogOptions{Store: store, Logger: slog.New(slog.NewTextHandler(&logged, nil))})
		must(t, err)
		if log.Store() != store {
			t.Errorf("the store is %s, want %s", log.Store(), store)
		}
		must(t, log.Close())
	}
	if logged.Len() == 0 {
		t.Error("the conversion was not logged")
	}
}

func TestOpenSnapshotsPassesItsOptionsOn(t *testing.T) {
	var logged bytes.Buffer
	dir := t.TempDir()
	snapshots, err := OpenSnapshots(dir, SnapshotOptions{Retain: 1, Logger: slog.New(slog.NewTextHandler(&logged, nil))})
	must(t, err)
	disktest.WriteSnapshot(t, snapshots, 1, 10)
	id := disktest.WriteSnapshot(t, snapshots, 2, 10)
	names := disktest.ListDir(t, dir)
	if len(names) != 1 {
		t.Fatalf("%q are retained, want one snapshot", names)
	}
	must(t, os.Truncate(filepath.Join(dir, names[0]), 0))
	if _, _, err := snapshots.Open(id); !errors.Is(err, ErrDamaged) {
		t.Errorf("opening an empty snapshot: %v", err)
	}
	must(t, second(snapshots.List()))
	if logged.Len() == 0 {
		t.Error("the corrupt snapshot was not logged")
	}
}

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
