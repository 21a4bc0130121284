package raftlog

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/types"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/durable"
)

const (
	spareName = "spare"
	// unusedMagic begins a segment until its first append, so a segment of only zeros has been wiped.
	unusedMagic = "stintwal"
)

// walFiles is the file system under raft-wal, a types.VFS. It fills segments with zeros in advance: an append
// then changes no metadata, and its fdatasync needs no journal commit, as it would after fallocate.
type walFiles struct {
	dir string
	o   Options

	// Guarded by wal.writing.
	spare     chan error // result of the goroutine that fills the next segment; nil: none
	spareSize uint64
	scanning  bool         // raft-wal is recovering a segment; only at startup
	opened    *segmentFile // the latest, which raft-wal does not close if it rejects it
}

// nextSegmentSize returns the size of the segment after a full one of this size.
func (v *walFiles) nextSegmentSize(size uint64) uint64 {
	return cmp.Or(v.o.segmentSize, min(max(2*size, minSegment), maxSegment))
}

func (v *walFiles) sync(f *os.File) error {
	if v.o.NoSync || durable.Default.NoSync {
		return nil
	}
	return syncData(f)
}

// preallocateInBackground starts to fill the spare file. Create or deleteSpareSegment waits for that.
func (v *walFiles) preallocateInBackground(size uint64) {
	done := make(chan error, 1)
	v.spare, v.spareSize = done, size
	go func() { done <- v.zeroFillSpare(size) }()
}

func (v *walFiles) zeroFillSpare(size uint64) error {
	f, err := os.OpenFile(filepath.Join(v.dir, spareName), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	chunk := make([]byte, 32<<10) // larger writes make large folios, which cost every sync more
	copy(chunk, unusedMagic)
	for n := 0; size > 0 && err == nil; size -= uint64(n) {
		n, err = f.Write(chunk[:min(size, uint64(len(chunk)))])
		clear(chunk[:len(unusedMagic)])
	}
	if err == nil {
		err = v.sync(f)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = os.Remove(f.Name()) // on a full disk, raft.db needs the room
	}
	return err
}

// awaitSpareSegment reports whether the spare file is complete.
func (v *walFiles) awaitSpareSegment() bool {
	done := v.spare
	v.spare = nil
	return done != nil && <-done == nil
}

func (v *walFiles) deleteSpareSegment() {
	if v.awaitSpareSegment() {
		_ = os.Remove(filepath.Join(v.dir, spareName)) // else the next start does
	}
}

func (v *walFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if err := v.o.runStepHook("create"); err != nil {
		return nil, err
	}
	if !v.awaitSpareSegment() || v.spareSize != size {
		if err := datadir.Create(dir, &durable.Default); err != nil {
			return nil, err
		}
		if err := v.zeroFillSpare(size); err != nil {
			return nil, err
		}
	}
	if err := durable.Default.Rename(filepath.Join(dir, spareName), filepath.Join(dir, name)); err != nil {
		return nil, err
	}
	return v.OpenWriter(dir, name)
}

// Delete does not sync the directory: a file that comes back is not in the manifest, and is deleted again.
func (v *walFiles) Delete(dir, name string) error {
	if err := v.o.runStepHook("delete"); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (v *walFiles) ListDir(dir string) ([]string, error) { return datadir.ListSegments(dir) }

func (v *walFiles) OpenReader(dir, name string) (types.ReadableFile, error) {
	return v.OpenWriter(dir, name)
}

func (v *walFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	v.opened = &segmentFile{File: f, files: v, size: info.Size()}
	return v.opened, nil
}

type segmentFile struct {
	*os.File
	files *walFiles
	size  int64 // when it was opened
}

func (f *segmentFile) WriteAt(b []byte, at int64) (int, error) {
	v := f.files
	if err := v.o.runStepHook("write"); err != nil {
		return 0, err
	}
	if v.spare == nil && at+int64(len(b)) > f.size/2 {
		v.preallocateInBackground(v.nextSegmentSize(uint64(f.size)))
	}
	return f.File.WriteAt(b, at)
}

func (f *segmentFile) Sync() error {
	if err := f.files.o.runStepHook("sync"); err != nil {
		return err
	}
	return f.files.sync(f.File)
}

// ReadAt cuts short the 64 KiB that raft-wal reads ahead for every entry, which would dominate a replay. A read
// of that size may also be for a record, or for a whole append during recovery.
func (f *segmentFile) ReadAt(b []byte, at int64) (int, error) {
	const readAhead, enough = 64 << 10, 2 << 10
	if len(b) == readAhead && !f.files.scanning {
		if n, err := f.File.ReadAt(b[:enough], at); err != nil || (frameSize(b) <= enough && !hasRecordMarker(b)) {
			return n, cmp.Or(err, io.EOF)
		}
	}
	return f.File.ReadAt(b, at)
}
