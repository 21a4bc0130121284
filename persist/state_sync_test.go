package persist

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/durable"
)

// recording is a disk that notes what is done, with names below root.
func recording(root string, placed func(tmp string) error) (*durable.Disk, func(what, path string), *[]string) {
	var steps []string
	note := func(what, path string) {
		name, err := filepath.Rel(root, path)
		if err != nil {
			name = path
		}
		if strings.HasSuffix(name, datadir.TempSuffix) {
			name = "unfinished" // it has a random part
		}
		steps = append(steps, what+" "+name)
	}
	return &durable.Disk{
		Sync: func(f *os.File) error { note("sync", f.Name()); return durable.Default.Sync(f) },
		Place: func(tmp, dest string) error {
			note("place", dest)
			return errors.Join(placed(tmp), durable.Default.Place(tmp, dest))
		},
		SyncDir: func(dir string) error { note("folder", dir); return durable.Default.SyncDir(dir) },
	}, note, &steps
}

// whole is nil if a file is a complete state file.
func whole(path string) error {
	r, err := openReader(path, false)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = r.verify()
	return err
}

func TestANewStateIsOnDiskBeforeItsName(t *testing.T) {
	root := t.TempDir()
	disk, note, steps := recording(root, whole)
	o := still()
	o.disk = disk
	o.commit = func(do func() error) error { note("write", root); return do() }
	st, err := Open(filepath.Join(root, "a", "b"), o)
	must(t, err)
	must(t, st.Close())
	if want := []string{"folder a", "folder .", "write .", "place a/b/" + FileName, "folder a/b"}; !slices.Equal(*steps, want) {
		t.Fatalf("a new state in new folders took the steps\n%q, want\n%q", *steps, want)
	}
}

func TestABackupIsOnDiskBeforeItsName(t *testing.T) {
	dir, _ := sample(t)
	root := t.TempDir()
	disk, _, steps := recording(root, whole)
	_, err := backup(dir, filepath.Join(root, "copy.db"), *disk)
	must(t, err)
	if want := []string{"sync unfinished", "place copy.db", "folder ."}; !slices.Equal(*steps, want) {
		t.Fatalf("a backup took the steps\n%q, want\n%q", *steps, want)
	}
}

// TestADiskThatFailsLeavesNothing fails each step in turn.
func TestADiskThatFailsLeavesNothing(t *testing.T) {
	dir, _ := sample(t)
	fails := map[string]func(d *durable.Disk){
		"sync":   func(d *durable.Disk) { d.Sync = func(*os.File) error { return disktest.ErrDisk } },
		"place":  func(d *durable.Disk) { d.Place = func(string, string) error { return disktest.ErrDisk } },
		"folder": func(d *durable.Disk) { d.SyncDir = func(string) error { return disktest.ErrDisk } },
	}
	for name, fail := range fails {
		disk := durable.Default
		fail(&disk)
		root := t.TempDir()
		dest := filepath.Join(root, "copy.db")
		if _, err := backup(dir, dest, disk); !errors.Is(err, disktest.ErrDisk) {
			t.Errorf("%s: backup: %v", name, err)
		}
		if left, _ := os.ReadDir(root); name != "folder" && len(left) > 0 {
			t.Errorf("%s: a backup that failed has left %v", name, left)
		}
		if name == "sync" {
			continue // of a new state bbolt syncs itself
		}
		o := still()
		o.disk = &disk
		if st, err := Open(root, o); !errors.Is(err, disktest.ErrDisk) {
			t.Errorf("%s: a new state: %v", name, err)
			if err == nil {
				st.Close()
			}
		}
		if _, err := os.Lstat(filepath.Join(root, FileName)); err == nil {
			t.Errorf("%s: a state that was not made is left", name)
		}
	}
}
