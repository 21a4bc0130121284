package durable

import (
	"io"
	"os"
	"time"
)

// The Raft log syncs with each entry, and that sync waits for whatever the disk was given before it. So large files on
// the same disk are written and deleted in steps that take a few milliseconds each.
const (
	// SyncBytes is how much is written between two syncs. sync_file_range would be cheaper, but leaves the data in the
	// disk's cache, which the log's next sync must then flush.
	SyncBytes = 1 << 20
	// FreeBytes is how much of a deleted file is freed at a time. A file system that is mounted with "discard" tells the
	// disk of each freed block, which can take as long as writing it.
	FreeBytes = 2 << 20
)

// syncingFile syncs a file whenever SyncBytes were written to it. The system reports a failed write-back only once, so
// the error of a sync is that of the write, and the file must then be given up.
type syncingFile struct {
	file     *os.File
	sync     func(*os.File) error
	unsynced int // bytes
}

// NewSyncingWriter returns a writer that syncs f after every SyncBytes. The caller syncs the rest.
func (d *Disk) NewSyncingWriter(f *os.File) io.WriterAt { return &syncingFile{file: f, sync: d.Sync} }

func (f *syncingFile) WriteAt(b []byte, at int64) (n int, err error) {
	for n < len(b) && err == nil {
		part := b[n:min(len(b), n+SyncBytes-f.unsynced)]
		var wrote int
		wrote, err = f.file.WriteAt(part, at+int64(n))
		n += wrote
		f.unsynced += wrote
		if err == nil && f.unsynced == SyncBytes {
			f.unsynced = 0
			err = f.sync(f.file)
		}
	}
	return n, err
}

// Shrink frees the blocks of a deleted file of that size step by step. After an error, closing it frees the rest.
func Shrink(f *os.File, size int64, truncate func(*os.File, int64) error) {
	for size > FreeBytes {
		size -= FreeBytes
		begin := time.Now()
		if err := truncate(f, size); err != nil {
			return
		}
		Pause(time.Since(begin))
	}
}

// maxPause limits the pause after a chunk. A chunk takes a fraction of a millisecond, unless another
// process has the processor.
const maxPause = 2 * time.Millisecond

// Pause sleeps for as long as the work took, at most maxPause. So decisions that need the same processor
// wait for a fraction of a millisecond instead of a whole time slice.
func Pause(worked time.Duration) { time.Sleep(min(worked, maxPause)) }
