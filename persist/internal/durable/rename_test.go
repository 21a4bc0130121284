package durable_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/durable"
)

func TestARenameIsFollowedByASyncOfItsDirectory(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "old"), nil, 0o600))
	var synced []string
	disk := durable.Disk{SyncDir: func(dir string) error {
		synced = disktest.ListDir(t, dir)
		return disktest.ErrDisk
	}}
	err := disk.Rename(filepath.Join(dir, "old"), filepath.Join(dir, "new"))
	if !errors.Is(err, disktest.ErrDisk) || !slices.Equal(synced, []string{"new"}) {
		t.Errorf("it has synced %q, and returns %v", synced, err)
	}
}

func TestABackupMayGoWhereDirectoriesCannotBeSynced(t *testing.T) {
	for failure, want := range map[error]error{syscall.EINVAL: nil, syscall.ENOTSUP: nil, syscall.EACCES: nil, syscall.EIO: syscall.EIO} {
		dest := filepath.Join(t.TempDir(), "backup")
		must(t, os.WriteFile(dest+".new", nil, 0o600))
		disk := durable.Disk{Place: durable.Synced.Place, SyncDir: func(string) error { return failure }}
		if err := disk.PublishBackup(dest+".new", dest); !errors.Is(err, want) {
			t.Errorf("%v: got %v, want %v", failure, err, want)
		}
	}
}
