package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// newWAL returns an empty log. It has no files until the first append.
func newWAL(dir string, o Options, save func([]byte) error) *wal {
	files := &walFiles{dir: dir, o: o}
	return &wal{id: rand.Uint64(), files: files, filer: segment.NewFiler(dir, files), save: save}
}

// load opens the segments of a manifest, verifies every entry and passes it to the callback. It modifies no file.
func (w *wal) load(manifest []byte, each func(*raft.Log)) error {
	h, segments, err := parseManifest(manifest)
	if err != nil {
		return err
	}
	w.id, w.nextID, w.segments, w.saved = h.ID, h.NextID, segments, manifest
	for i := range segments {
		if err := w.loadSegment(&segments[i], h.Open && i == len(segments)-1, each); err != nil {
			return logKind.Reject(w.path(segments[i].segmentMeta), err)
		}
	}
	orphans, err := w.orphanedSegments()
	for _, m := range orphans {
		if m.ID < w.nextID {
			continue // an old segment whose deletion was interrupted
		}
		b, err := os.ReadFile(w.path(m))
		if err != nil {
			return err
		}
		if !bytes.HasPrefix(b, []byte(unusedMagic)) {
			return fileerr.Damaged("its WAL manifest is older than the segment %s", w.path(m))
		}
	}
	return err
}

func (w *wal) path(m segmentMeta) string { return filepath.Join(w.files.dir, m.name()) }

// orphanedSegments returns the segment files that the manifest does not name.
func (w *wal) orphanedSegments() (orphans []segmentMeta, err error) {
	found, err := w.filer.List()
	if errors.Is(err, types.ErrCorrupt) {
		return nil, fileerr.Foreign("%s holds a %s file that is not a WAL segment", w.files.dir, datadir.WALSuffix)
	}
	for _, s := range w.segments {
		delete(found, s.ID)
	}
	for id, base := range found {
		orphans = append(orphans, segmentMeta{ID: id, Base: base})
	}
	return orphans, err
}

func (w *wal) loadSegment(s *walSegment, tail bool, each func(*raft.Log)) error {
	info, err := os.Stat(w.path(s.segmentMeta))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fileerr.Damaged("it is missing")
	case err != nil:
		return err
	case !info.Mode().IsRegular() || uint64(info.Size()) < s.Size:
		return fileerr.Damaged("it has %d bytes, expected at least %d", info.Size(), s.Size)
	}
	s.reader, err = w.openSegment(s.segmentMeta)
	if err != nil {
		return err
	}
	if writer, ok := s.reader.(*segment.Writer); ok && tail {
		if err := w.loadTail(s, writer); err != nil {
			return err
		}
	}
	var e raft.Log
	for i := s.First; i <= s.Last; i++ {
		if err := w.get(i, &e); errors.Is(err, fileerr.ErrDamaged) {
			return fileerr.Damaged("entry %d: %s", i, fileerr.Reason(err))
		} else if err != nil {
			return err
		}
		each(&e)
	}
	return nil
}

// openSegment opens a sealed segment using its stored index, and an unsealed segment by scanning it.
func (w *wal) openSegment(m segmentMeta) (r types.SegmentReader, err error) {
	w.files.opened = nil
	if m.IndexStart != 0 {
		r, err = w.filer.Open(m.info())
	} else {
		w.files.scanning = true
		r, err = w.filer.RecoverTail(m.info())
		w.files.scanning = false
	}
	if err == nil {
		return r, nil
	}
	if f := w.files.opened; f != nil {
		_ = f.Close()
	}
	return nil, segmentError(err)
}

// loadTail finds the end of the log. raft-wal treats the first unreadable frame as a torn write, but only the last
// append can be torn. If a later append has left a record marker, the unreadable append was acknowledged, and the
// segment is corrupt.
func (w *wal) loadTail(s *walSegment, tail *segment.Writer) error {
	b, err := os.ReadFile(w.path(s.segmentMeta))
	if err != nil {
		return err
	}
	last, end := s.Base-1, int64(len(unusedMagic))
	if at, err := tail.OffsetForFrame(tail.LastIndex()); err == nil && int64(at)+frameHeader <= int64(len(b)) {
		last, end = tail.LastIndex(), int64(at)+frameSize(b[at:])+frameHeader // including the commit frame
	}
	if end > int64(len(b)) || allZero(b[:len(unusedMagic)]) {
		return fileerr.Damaged("the segment was zeroed or truncated")
	}
	if last < s.Last || latestAppendIndex(b, w.id) > last+1 {
		return fileerr.Damaged("entry %d was stored but cannot be read", last+1)
	}
	s.Last = last
	// Do not append to a segment that ends in a torn write: the leftover bytes could combine with new frames.
	if sealed, _, _ := tail.Sealed(); !sealed && allZero(b[end:]) {
		if s.First <= last { // do not reuse an empty segment, whose base may be beyond the next index
			w.tail = tail
		}
	} else if log := w.files.o.Logger; log != nil {
		log.Warn("the last append to the Raft log was interrupted", "file", w.path(s.segmentMeta), "last_index", last)
	}
	// Sync the segment, because after a process crash the last append may be only in the page cache.
	return w.files.opened.Sync()
}

func allZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }

// finishRecovery commits the manifest as recovered by load, and deletes files left by a crash.
func (w *wal) finishRecovery() error {
	empty := w.removeEmptySegments()
	if err := w.deleteSegments(empty, w.commitManifest()); err != nil {
		return err
	}
	orphans, err := w.orphanedSegments()
	for _, m := range orphans {
		err = errors.Join(err, w.filer.Delete(m.Base, m.ID))
	}
	return errors.Join(err, w.files.Delete(w.files.dir, spareName))
}

// segmentError classifies a raft-wal error from reading data that must exist. Missing or corrupt data becomes
// ErrDamaged, and other errors are returned unchanged.
func segmentError(err error) error {
	if errors.Is(err, types.ErrNotFound) || errors.Is(err, io.EOF) {
		return fileerr.Damaged("previously stored data is missing")
	}
	if errors.Is(err, types.ErrCorrupt) {
		return fmt.Errorf("%w: %w", fileerr.ErrDamaged, err)
	}
	return err
}
