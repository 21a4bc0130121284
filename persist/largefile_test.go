package persist

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestLittleOfASnapshotIsEverUnsynced(t *testing.T) {
	t.Parallel()
	synced := int64(2 * pageSize) // the meta pages are a hole until the end
	disk := &durable{place: os.Rename, syncFolder: onDisk.syncFolder, sync: func(f *os.File) error {
		size := sizeOf(t, f.Name())
		if size-synced > 1<<20 {
			t.Errorf("a sync of %d bytes", size-synced)
		}
		synced = size
		return nil
	}}
	s := newSnapshots(t, t.TempDir(), SnapshotOptions{disk: disk})
	id := writeSnapshot(t, s, 7, 5<<20)
	if size := sizeOf(t, filepath.Join(s.dir, id+snapshotSuffix)); synced != size {
		t.Errorf("%d of %d bytes were synced", synced, size)
	}
}

func TestALargeWriteIsSyncedInSteps(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "large"))
	must(t, err)
	defer file.Close()
	syncs := int64(0)
	f := &syncingFile{file: file, sync: func(*os.File) error {
		syncs++
		if size := sizeOf(t, file.Name()); size != syncs*syncBytes {
			t.Errorf("sync %d comes after %d bytes", syncs, size)
		}
		if syncs == 3 {
			return errDisk
		}
		return nil
	}}
	content := randomBytes(1, 5*syncBytes)
	_, err = f.WriteAt(content[:10], 0)
	must(t, err)
	if n, err := f.WriteAt(content[10:], 10); n != 3*syncBytes-10 || !errors.Is(err, errDisk) {
		t.Errorf("the third sync has failed, and the write returns %d, %v", n, err)
	}
	if got, err := os.ReadFile(file.Name()); err != nil || !bytes.Equal(got, content[:3*syncBytes]) {
		t.Errorf("the file has %d other bytes, %v", len(got), err)
	}
}
