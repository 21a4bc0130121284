package persist

import (
	"io"
	"os"
	"time"
)

// The Raft log syncs with each entry, and that sync waits for whatever the disk was given before it. So large files on
// the same disk are written and deleted in steps that take a few milliseconds each.
const (
	// syncBytes is how much is written between two syncs. sync_file_range would be cheaper, but leaves the data in the
	// disk's cache, which the log's next sync must then flush.
	syncBytes = 1 << 20
	// freeBytes is how much of a deleted file is freed at a time. A file system that is mounted with "discard" tells the
	// disk of each freed block, which can take as long as writing it.
	freeBytes = 2 << 20
)

// syncingFile syncs a file whenever syncBytes were written to it. The system reports a failed write-back only once, so
// the error of a sync is that of the write, and the file must then be given up.
type syncingFile struct {
	file     *os.File
	sync     func(*os.File) error
	unsynced int // bytes
}

// NewSyncingWriter returns a writer of the empty file f that syncs it in small steps, so that a Raft log on the same
// disk never waits for much of it. The caller syncs the rest. After an error, f may have lost data.
func NewSyncingWriter(f *os.File) io.Writer {
	return io.NewOffsetWriter(&syncingFile{file: f, sync: onDisk.sync}, 0)
}

func (f *syncingFile) WriteAt(b []byte, at int64) (n int, err error) {
	for n < len(b) && err == nil {
		part := b[n:min(len(b), n+syncBytes-f.unsynced)]
		var wrote int
		wrote, err = f.file.WriteAt(part, at+int64(n))
		n += wrote
		f.unsynced += wrote
		if err == nil && f.unsynced == syncBytes {
			f.unsynced = 0
			err = f.sync(f.file)
		}
	}
	return n, err
}

// shrinkFile frees the blocks of a deleted file of that size step by step. After an error, closing it frees the rest.
func shrinkFile(f *os.File, size int64, truncate func(*os.File, int64) error) {
	for size > freeBytes {
		size -= freeBytes
		begin := time.Now()
		if err := truncate(f, size); err != nil {
			return
		}
		pause(time.Since(begin))
	}
}
