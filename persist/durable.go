package persist

import (
	"io"
	"os"

	"github.com/stint-dev/stint/persist/internal/durable"
)

// MakeDir is os.MkdirAll with mode 0700, and returns when the new directories survive a power loss.
func MakeDir(dir string) error { return durable.Default.MakeDir(dir) }

// Rename renames a file within its directory, and returns when that survives a power loss. It replaces dest. The caller
// has synced the content. After an error the file may have either name.
func Rename(source, dest string) error { return durable.Default.Rename(source, dest) }

// Publish is Rename for a backup. It fails with fs.ErrExist if dest exists, and accepts a directory that cannot be
// synced, as on some network file systems. The caller removes tmp, which may remain as a second link.
func Publish(tmp, dest string) error { return durable.Default.PublishBackup(tmp, dest) }

// NewSyncingWriter returns a writer of the empty file f that syncs it in small steps, so that a Raft log on the same
// disk never waits for much of it. The caller syncs the rest. After an error, f may have lost data.
func NewSyncingWriter(f *os.File) io.Writer {
	return io.NewOffsetWriter(durable.Default.NewSyncingWriter(f), 0)
}
