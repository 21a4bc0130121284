package durable

import (
	"io"
	"os"
	"time"
)

// The Raft log fsyncs each append, and that fsync waits behind all earlier I/O on the disk. So large files on the
// same disk are written and deleted in steps that take a few milliseconds each.
const (
	// SyncBytes is how much is written between two fsyncs. sync_file_range would be cheaper, but leaves the data in
	// the disk's cache, which the log's next fsync must then flush.
	SyncBytes = 1 << 20
	// FreeBytes is how much of a deleted file is freed at a time. A file system that is mounted with "discard" tells the
	// disk of each freed block, which can take as long as writing it.
	FreeBytes = 2 << 20
)

// syncingFile fsyncs a file after every SyncBytes written. The OS reports a failed write-back only once, so an
// fsync error is returned as a write error, and the caller must then discard the file.
type syncingFile struct {
	file     *os.File
	sync     func(*os.File) error
	unsynced int // bytes
}

// NewSyncingWriter returns a writer that fsyncs f after every SyncBytes. The caller must fsync f at the end.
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

// Shrink frees the blocks of the unlinked file f by truncating it in steps, starting from size. It stops at an
// error; closing f frees the remaining blocks.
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

// maxPause is the longest that Pause sleeps. A chunk of background work takes only a fraction of a millisecond,
// unless it is preempted by another process.
const maxPause = 2 * time.Millisecond

// Pause throttles background work by sleeping for as long as the work took, at most maxPause. Requests that need
// the same CPU then wait for a fraction of a millisecond instead of a whole time slice.
func Pause(worked time.Duration) { time.Sleep(min(worked, maxPause)) }
