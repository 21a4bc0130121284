package persist

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine"
)

func TestADirectoryOfTheOtherDurabilityIsRefused(t *testing.T) {
	for _, name := range []string{LogFileName, "snapshots/one", "import.stint", FileName} {
		dir := t.TempDir()
		must(t, os.Mkdir(filepath.Join(dir, SnapshotDir), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		before := files(t, dir)
		var err error
		if name == FileName {
			_, err = OpenLog(filepath.Join(dir, LogFileName), LogOptions{})
		} else {
			_, err = Open(dir, Options{})
		}
		if !errors.Is(err, ErrForeign) || !slices.Equal(files(t, dir), before) {
			t.Errorf("with %s: %v, and the directory has %v", name, err, files(t, dir))
		}
		must(t, os.Remove(filepath.Join(dir, name)))
		st, err := Open(dir, Options{}) // an empty snapshot directory is no state
		must(t, err)
		must(t, st.Close())
	}
}

func TestStartRefusesAKeyspaceWithoutTrack(t *testing.T) {
	st, err := Open(t.TempDir(), Options{})
	must(t, err)
	defer st.Close()
	ks, err := engine.New(engine.Options{Shards: 4})
	must(t, err)
	must(t, second(st.Load(ks))) // reading alone needs no tracking
	if _, err := st.Start(); err == nil || !strings.Contains(err.Error(), "Track") {
		t.Fatal(err)
	}
}

// damagedLog returns an open log in which damage has changed the page with the key of entry 0x4242, at offset key.
func damagedLog(t *testing.T, damage func(page []byte, key int)) *Log {
	l := newLog(t, filepath.Join(t.TempDir(), LogFileName), LogOptions{})
	t.Cleanup(func() { _ = l.Close() })
	must(t, l.StoreLogs(entriesFrom(0x4240, 0x4340, 1, 10)))
	b, err := os.ReadFile(l.path)
	must(t, err)
	at := bytes.Index(b, chunkKey(0x4242))
	damage(b[at-at%pageSize:][:pageSize], at%pageSize)
	must(t, second(l.file.WriteAt(b, 0)))
	return l
}

func TestAFailedWriteToADamagedLogIsAnError(t *testing.T) {
	l := damagedLog(t, func(page []byte, _ int) { clear(page) })
	must(t, l.file.Close())
	if err := l.StoreLog(entry(0x4341, 1, 10)); !errors.Is(err, os.ErrClosed) {
		t.Error(err)
	}
}

// Raft takes ErrLogNotFound for compaction, and panics if the entry is one that it must apply.
func TestALostEntryIsDamage(t *testing.T) {
	l := damagedLog(t, func(page []byte, key int) { page[key+7]-- })
	if err := l.GetLog(0x4242, new(raft.Log)); !errors.Is(err, ErrDamaged) {
		t.Error(err)
	}
}
