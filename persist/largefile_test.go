package persist

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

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
