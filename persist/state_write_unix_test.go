//go:build unix

package persist

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// TestAFileWithoutAFreeListGetsOne begins with a file of before there was one.
func TestAFileWithoutAFreeListGetsOne(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, FileName)
	old, err := os.ReadFile(filepath.Join("testdata", "format1.db"))
	must(t, err)
	must(t, os.WriteFile(path, old, 0o600))
	lists := func() bool {
		t.Helper()
		r, err := openReader(path, false)
		must(t, err)
		defer r.Close()
		return r.bolt.ListsFree()
	}
	if lists() {
		t.Fatal("the file has a list already")
	}
	first := func() {
		if now, err := os.ReadFile(path); err != nil || !bytes.Equal(now, old) {
			t.Errorf("written to before the first transaction: %v", err)
		}
	}
	want, err := loads(t, path)
	must(t, err)
	o := still()
	o.during = sync.OnceFunc(first)
	f, _ := begin(t, dir, o)
	if !lists() {
		t.Error("the file has no list after the start")
	}
	must(t, f.Close(t.Context()))
	if got, err := loads(t, path); err != nil || got != want {
		t.Errorf("loaded afterwards: %v\n%s\nwant\n%s", err, got, want)
	}
}
