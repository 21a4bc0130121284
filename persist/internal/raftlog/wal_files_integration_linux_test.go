//go:build integration

package raftlog

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// readDirtiedBytes returns how many bytes of page cache this process has dirtied, which is the counter of iotop.
func readDirtiedBytes(t *testing.T) (n int) {
	text, err := os.ReadFile("/proc/self/io")
	must(t, err)
	_, value, _ := strings.Cut(string(text), "\nwrite_bytes:")
	_, err = fmt.Sscan(value, &n)
	must(t, err)
	return n
}

// The test can fail only on a file system with large folios, such as XFS or a recent ext4.
func TestASmallAppendDirtiesOnePageOfASegment(t *testing.T) {
	dir, err := os.MkdirTemp("/var/tmp", "stint-test-") // t.TempDir is on tmpfs, which counts no writes
	must(t, err)
	defer os.RemoveAll(dir)
	files := walFiles{dir: dir}
	must(t, files.zeroFillSpare(minSegment))
	f, err := os.OpenFile(filepath.Join(dir, spareName), os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	must(t, f.Sync())
	before := readDirtiedBytes(t)
	_, err = f.WriteAt([]byte("entry"), minSegment/2)
	must(t, err)
	// The file's modification time may dirty a second page.
	if n := readDirtiedBytes(t) - before; n > 2*os.Getpagesize() {
		t.Errorf("an append of 5 bytes dirtied %d bytes", n)
	}
}
