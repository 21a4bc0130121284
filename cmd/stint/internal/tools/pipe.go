package tools

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/stint-dev/stint/cluster"
)

// standardStream is the file name that stands for stdin or stdout.
const standardStream = "-"

// scratchDir is a private directory for temporary copies of a backup that is piped or converted.
type scratchDir string

// newScratchDir creates a scratchDir in TMPDIR. It falls back to the data directory, which may be the only writable
// place in a container.
func newScratchDir(dataDir string) (scratchDir, error) {
	const pattern = "stint-backup-*"
	dir, err := os.MkdirTemp("", pattern)
	if err == nil {
		return scratchDir(dir), nil
	}
	if dir, err := os.MkdirTemp(dataDir, pattern); err == nil {
		return scratchDir(dir), nil
	}
	return "", fmt.Errorf("%w: set TMPDIR to a directory with enough free space for the backup", err)
}

func (s scratchDir) path(name string) string { return filepath.Join(string(s), name) }

// remove deletes the directory. Open files stay readable. On Windows, call remove again after closing them.
func (s scratchDir) remove() { _ = os.RemoveAll(string(s)) }

// A state file has bbolt's magic number at this offset.
const (
	boltMagic       = "\xed\xda\x0c\xed"
	boltMagicOffset = 16
)

// diagnoseMangledBackup explains how a backup that failed verification was altered in transit, such as by a
// terminal. It returns "" if it finds no known cause.
func diagnoseMangledBackup(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	r := bufio.NewReader(f)
	head, _ := r.Peek(r.Size()) // a short read is fine
	start := bytes.Index(head, []byte(cluster.BackupMagic))
	if start < 0 {
		start = bytes.Index(head, []byte(boltMagic)) - boltMagicOffset
	}
	switch {
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		return "is compressed: unpack it with gunzip"
	case bytes.HasPrefix(head, []byte("\xff\xfe")):
		return "is UTF-16 text, as written by > in Windows PowerShell: take the backup again from cmd or PowerShell 7.4"
	case start > 0 && bytes.IndexByte(head[:start], 0) < 0: // only if the prefix is text: in a corrupt file, the magic could be the start of a later shard
		line, _, _ := bytes.Cut(head[:start], []byte("\n"))
		return fmt.Sprintf("has %d bytes before the backup, beginning with %.80q: take it again without 2>&1 and -t, or cut them off with tail -c +%d", start, line, start+1)
	case start == 0 && hasOnlyCRLFLineEndings(r):
		return "has a carriage return before every line feed, so it has passed through a terminal: take it again, and run kubectl exec or docker exec without -t"
	}
	return ""
}

// hasOnlyCRLFLineEndings reports whether r has line feeds, and each follows a carriage return.
func hasOnlyCRLFLineEndings(r io.ByteReader) (found bool) {
	for last := byte(0); ; {
		b, err := r.ReadByte()
		if err != nil || (b == '\n' && last != '\r') {
			return found && err == io.EOF
		}
		found, last = found || b == '\n', b
	}
}
