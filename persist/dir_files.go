package persist

import (
	"io"
	"os"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/durable"
)

// MakeDir is like os.MkdirAll with mode 0700, but also fsyncs the parent of each new directory.
func MakeDir(dir string) error { return durable.Default.MakeDir(dir) }

// Rename renames a file within its directory, replacing dest, and fsyncs the directory. The caller must have
// fsynced the file. After an error the file may have either name.
func Rename(source, dest string) error { return durable.Default.Rename(source, dest) }

// Publish moves a finished backup into place. Unlike Rename, it fails with fs.ErrExist if dest exists, and accepts
// a directory that cannot be synced, as on some network file systems. The caller removes tmp, which may remain as a
// second link.
func Publish(tmp, dest string) error { return durable.Default.PublishBackup(tmp, dest) }

// NewSyncingWriter returns a writer for f, which must be empty. The writer fsyncs in small steps, so that a Raft
// log on the same disk never waits behind much dirty data. The caller must fsync f at the end. After an error, f
// may have lost data.
func NewSyncingWriter(f *os.File) io.Writer {
	return io.NewOffsetWriter(durable.Default.NewSyncingWriter(f), 0)
}

// Contents lists the kinds of state in a data directory.
type Contents = datadir.Contents

// ScanDir reports the contents of a data directory. A missing directory counts as empty.
func ScanDir(dir string) (Contents, error) { return datadir.Scan(dir) }
