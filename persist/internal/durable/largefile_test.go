package durable_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/durable"
)

func TestALargeWriteIsSyncedInSteps(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "large"))
	must(t, err)
	defer file.Close()
	syncs := int64(0)
	disk := durable.Disk{Sync: func(*os.File) error {
		syncs++
		if size := disktest.FileSize(t, file.Name()); size != syncs*durable.SyncBytes {
			t.Errorf("sync %d comes after %d bytes", syncs, size)
		}
		if syncs == 3 {
			return disktest.ErrDisk
		}
		return nil
	}}
	f := disk.NewSyncingWriter(file)
	content := disktest.RandomBytes(1, 5*durable.SyncBytes)
	_, err = f.WriteAt(content[:10], 0)
	must(t, err)
	if n, err := f.WriteAt(content[10:], 10); n != 3*durable.SyncBytes-10 || !errors.Is(err, disktest.ErrDisk) {
		t.Errorf("the third sync has failed, and the write returns %d, %v", n, err)
	}
	if got, err := os.ReadFile(file.Name()); err != nil || !bytes.Equal(got, content[:3*durable.SyncBytes]) {
		t.Errorf("the file has %d other bytes, %v", len(got), err)
	}
}
