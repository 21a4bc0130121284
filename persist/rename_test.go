package persist

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

func TestARenameIsFollowedByASyncOfItsDirectory(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "old"), nil, 0o600))
	var synced []string
	disk := durable{syncFolder: func(dir string) error {
		synced = files(t, dir)
		return errDisk
	}}
	err := disk.rename(filepath.Join(dir, "old"), filepath.Join(dir, "new"))
	if !errors.Is(err, errDisk) || !slices.Equal(synced, []string{"new"}) {
		t.Errorf("it has synced %q, and returns %v", synced, err)
	}
}

func TestABackupMayGoWhereDirectoriesCannotBeSynced(t *testing.T) {
	for failure, want := range map[error]error{syscall.EINVAL: nil, syscall.ENOTSUP: nil, syscall.EACCES: nil, syscall.EIO: syscall.EIO} {
		dest := filepath.Join(t.TempDir(), "backup")
		must(t, os.WriteFile(dest+newSuffix, nil, 0o600))
		disk := durable{place: place, syncFolder: func(string) error { return failure }}
		if err := disk.publishBackup(dest+newSuffix, dest); !errors.Is(err, want) {
			t.Errorf("%v: got %v, want %v", failure, err, want)
		}
	}
}
