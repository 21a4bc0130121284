package persist

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	bolt "go.etcd.io/bbolt"
)

func TestASecondProcessIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		f, _ := begin(t, dir, still())
		begun := time.Now()
		_, err := Open(dir, still())
		if !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), fmt.Sprint("process ", os.Getpid())) {
			t.Fatalf("a held folder: %v", err)
		}
		if d := time.Since(begun); d > 4*time.Second {
			t.Fatalf("refused after %v", d)
		}
		if _, err := Backup(dir, filepath.Join(t.TempDir(), "b")); !errors.Is(err, ErrLocked) {
			t.Fatalf("a backup of a running server's folder: %v", err)
		}
		if err := Inspect(dir, &bytes.Buffer{}, InspectOptions{}); !errors.Is(err, ErrLocked) {
			t.Fatalf("inspecting a running server's file: %v", err)
		}
		if err := f.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		st, err := Open(dir, still())
		if err != nil {
			t.Fatalf("after the first has stopped: %v", err)
		}
		if err := st.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestAFileHeldWithoutTheFolderIsRefused(t *testing.T) {
	dir, _ := sample(t)
	path := filepath.Join(dir, FileName)
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoFreelistSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := Open(dir, still()); !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), path) {
		t.Fatalf("a state file that something has open: %v", err)
	}
}

func TestAFolderHasOneUser(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	lock, err := LockDir(dir)
	must(t, err)
	if _, err := LockDir(dir); !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), dir) {
		t.Errorf("a second node: %v", err)
	}
	if st, err := Open(dir, still()); !errors.Is(err, ErrLocked) {
		t.Errorf("a single node besides: %v", err)
		if err == nil {
			st.Close()
		}
	}
	must(t, lock.Release())
	st, err := Open(dir, still())
	must(t, err)
	if _, err := LockDir(dir); !errors.Is(err, ErrLocked) {
		t.Errorf("a node of a cluster besides a single one: %v", err)
	}
	must(t, st.Close())
	lock, err = LockDir(dir)
	must(t, err)
	must(t, lock.Release())
}

func TestALockThatIsReleasedNamesNobody(t *testing.T) {
	dir := t.TempDir()
	st, err := Open(dir, still())
	must(t, err)
	lock := filepath.Join(dir, lockName)
	if b, err := os.ReadFile(lock); err != nil || len(b) == 0 {
		t.Fatalf("the lock in use holds %q, %v", b, err)
	}
	must(t, st.Close())
	if b, err := os.ReadFile(lock); err != nil || len(b) > 0 {
		t.Fatalf("the released lock holds %q, %v", b, err)
	}
}

// TestAFileOfAnothersUnderTheLocksNameKeepsItsContent begins in a folder of
// another program that has a file of this name.
func TestAFileOfAnothersUnderTheLocksNameKeepsItsContent(t *testing.T) {
	for _, content := range []string{"a note", "12 monkeys", strings.Repeat("1", 40)} {
		dir := t.TempDir()
		path := filepath.Join(dir, lockName)
		must(t, os.WriteFile(path, []byte(content), 0o600))
		f, _ := start(t, dir, still())
		if _, err := Open(dir, still()); !errors.Is(err, ErrLocked) {
			t.Errorf("it does not lock: %v", err)
		}
		closed(t, f)
		if b, _ := os.ReadFile(path); string(b) != content {
			t.Errorf("%q became %q", content, b)
		}
	}
}
