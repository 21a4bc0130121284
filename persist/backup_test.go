package persist

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestBackupIsTheState(t *testing.T) {
	dir, want := sample(t)
	source := filepath.Join(dir, FileName)
	before, _ := os.ReadFile(source)
	for _, from := range []string{dir, source} {
		to := t.TempDir()
		dest := filepath.Join(to, "copy.db")
		info, err := Backup(from, dest)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := loads(t, dest); err != nil || got != want {
			t.Fatalf("the backup holds something else: %v", err)
		}
		stat, err := os.Stat(dest)
		if err != nil || stat.Size() != info.Bytes || stat.Mode().Perm() != 0o600 || info.Latest != t0+13e9 || info.Changes < 60 || info.Source != source {
			t.Fatalf("%+v, %v", info, err)
		}
		if _, err := Backup(from, dest); !errors.Is(err, fs.ErrExist) {
			t.Fatalf("a second backup to the same name: %v", err)
		}
		if files, _ := os.ReadDir(to); len(files) != 1 {
			t.Fatalf("left besides the backup: %v", files)
		}
		// A backup in the place of the state file is one.
		again := t.TempDir()
		if err := os.Rename(dest, filepath.Join(again, FileName)); err != nil {
			t.Fatal(err)
		}
		f, ks := begin(t, again, still())
		if got := content(ks); got != want {
			t.Fatal("a restored backup holds something else")
		}
		decide(t, ks, 9, 30)
		if err := f.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got, err := loads(t, filepath.Join(again, FileName)); err != nil || got != content(ks) {
			t.Fatalf("after going on from a backup: %v", err)
		}
	}
	if after, _ := os.ReadFile(source); !bytes.Equal(before, after) {
		t.Fatal("a backup changed its source")
	}
}

func TestBackupOfADamagedFileLeavesNothing(t *testing.T) {
	dir, _ := sample(t)
	path := filepath.Join(dir, FileName)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	r, err := openReader(path, false)
	if err != nil {
		t.Fatal(err)
	}
	// A byte within the payload of a chunk that counts.
	var marker []byte
	if err := r.forEachChunk(func(payload []byte) error { marker = bytes.Clone(payload); return nil }); err != nil {
		t.Fatal(err)
	}
	r.Close()
	for at := 0; ; at++ {
		i := bytes.Index(b[at:], marker)
		if i < 0 {
			break
		}
		at += i
		b[at+len(marker)-1] ^= 1 // wherever it is, stale copies included
	}
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	to := t.TempDir()
	_, err = Backup(dir, filepath.Join(to, "copy.db"))
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "checksum") {
		t.Fatalf("backup of a damaged file: %v", err)
	}
	if files, _ := os.ReadDir(to); len(files) != 0 {
		t.Fatalf("left behind: %v", files)
	}
	if _, err := Backup(t.TempDir(), filepath.Join(to, "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("backup of a folder without a state: %v", err)
	}
}
