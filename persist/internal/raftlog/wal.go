package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"sort"
	"sync"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// Segment sizes double from minSegment up to maxSegment, so that an idle node uses little disk space.
const (
	minSegment = 256 << 10
	maxSegment = 4 << 20
)

// wal stores Raft entries in the segment files of hashicorp/raft-wal, with one write and one fsync per append. The
// manifest in raft.db says which entries of which files are the log.
//
// This type replaces the root package of raft-wal v0.4.0, which:
//
//   - imports coreos/pkg/capnslog, and so redirects the standard log of every program that embeds stint;
//   - cannot read the rest of a segment after a suffix truncation and a restart;
//   - accepts no append after a crash between filling a segment and rotating it;
//   - recreates a missing last segment as an empty one;
//   - allows no gaps, so Raft must empty the log when it installs a snapshot, even of acknowledged entries after that
//     snapshot. Here a gap starts a new segment.
//
// After a failed write, memory may be ahead of the disk, so nothing more is written.
type wal struct {
	id    uint64 // random ID of this log, stored in each record
	files *walFiles
	filer *segment.Filer
	save  func(manifest []byte) error

	writing sync.Mutex // taken before mu; guards what follows
	failed  error
	tail    types.SegmentWriter // writer of the last segment; nil if the next append must start a segment
	nextID  uint64
	saved   []byte // the manifest on disk
	batch   []types.LogEntry

	mu       sync.RWMutex // changing the fields below requires w.writing and w.mu; w.mu is never held during a disk write
	segments []walSegment
	recent   recordCache
}

type walSegment struct {
	segmentMeta
	reader types.SegmentReader
}

func (w *wal) lastSegment() *walSegment { return &w.segments[len(w.segments)-1] }

// get reads an entry and checks it. Its data may be shared with other readers.
func (w *wal) get(index uint64, e *raft.Log) error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	i := sort.Search(len(w.segments), func(i int) bool { return w.segments[i].Last >= index })
	if i == len(w.segments) || index < w.segments[i].First {
		return raft.ErrLogNotFound
	}
	record := w.recent.get(index)
	if record == nil {
		buf, err := w.segments[i].reader.GetLog(index)
		if err != nil {
			return segmentError(err)
		}
		record = bytes.Clone(buf.Bs)
		_ = buf.Close() // returns the buffer to a pool
	}
	return decodeRecord(record, w.id, index, e)
}

// append stores consecutive entries after the last one. A gap before them, as after a snapshot from the
// leader, starts a new segment.
func (w *wal) append(es []*raft.Log) error {
	w.writing.Lock()
	defer w.writing.Unlock()
	if w.failed == nil && len(es) > 0 {
		w.failed = w.write(es)
		clear(w.batch)
	}
	return w.failed
}

func (w *wal) write(es []*raft.Log) error {
	first := es[0].Index
	if len(w.segments) > 0 && first <= w.lastSegment().Last {
		return fmt.Errorf("entry %d does not come after entry %d", first, w.lastSegment().Last)
	}
	w.batch = w.batch[:0]
	for _, e := range es {
		if recordHeader+len(e.Data)+len(e.Extensions) > segment.MaxEntrySize {
			return segment.ErrTooBig // raft-wal would write the entry, but fail to read it back
		}
		w.batch = append(w.batch, types.LogEntry{Index: e.Index, Data: encodeRecord(w.id, first, e)})
	}
	if w.tail == nil || first != w.lastSegment().Last+1 {
		if err := w.rotate(first, w.files.nextSegmentSize(0)); err != nil {
			return err
		}
	}
	if err := w.tail.Append(w.batch); err != nil {
		return err
	}
	w.mu.Lock()
	w.lastSegment().Last = w.tail.LastIndex()
	w.recent.add(w.batch)
	w.mu.Unlock()
	if sealed, indexStart, err := w.tail.Sealed(); err != nil || !sealed {
		return err
	} else if err := w.sealTail(indexStart); err != nil {
		return err
	}
	// This append has grown the file beyond its preallocated size. Rotate now, so that the manifest records the
	// append before it is acknowledged. Otherwise a truncated file would be mistaken for a torn write.
	return w.rotate(w.lastSegment().Last+1, w.files.nextSegmentSize(w.lastSegment().Size))
}

// sealTail reopens the full last segment for reading, which frees the writer's buffers.
func (w *wal) sealTail(indexStart uint64) (err error) {
	s := *w.lastSegment()
	s.IndexStart = indexStart
	s.reader, err = w.openSegment(s.segmentMeta)
	if err != nil {
		return err
	}
	w.mu.Lock()
	*w.lastSegment() = s
	w.mu.Unlock()
	return w.tail.Close()
}

// rotate starts a new segment. The file is durable before the manifest lists it, so a missing segment file always
// means corruption.
func (w *wal) rotate(base, size uint64) error {
	meta := segmentMeta{ID: w.nextID, Base: base, First: base, Last: base - 1, Size: size}
	tail, err := w.filer.Create(meta.info())
	if err != nil {
		return err
	}
	w.nextID++
	w.mu.Lock()
	w.tail = nil
	empty := w.removeEmptySegments()
	w.tail, w.segments = tail, append(w.segments, walSegment{meta, tail})
	w.mu.Unlock()
	return w.deleteSegments(empty, w.commitManifest())
}

// deleteRange deletes a prefix or a suffix, atomically.
func (w *wal) deleteRange(lo, hi uint64) error {
	var empty []walSegment
	err := func() error {
		w.writing.Lock()
		defer w.writing.Unlock()
		if w.failed == nil {
			empty, w.failed = w.deleteRangeInMemory(lo, hi)
		}
		if w.failed == nil {
			w.failed = w.commitManifest()
		}
		return w.failed
	}()
	return w.deleteSegments(empty, err) // outside the lock, so that appends do not wait
}

// deleteRangeInMemory deletes entries in memory and returns the segments that this has emptied.
func (w *wal) deleteRangeInMemory(lo, hi uint64) ([]walSegment, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range w.segments {
		switch s := &w.segments[i]; {
		case hi < s.First || lo > s.Last:
		case lo <= s.First:
			s.First = min(hi, s.Last) + 1
		case hi >= s.Last:
			s.Last = lo - 1
		default:
			return nil, errors.New("cannot delete entries from the middle of a WAL segment")
		}
	}
	if w.tail != nil && hi >= w.lastSegment().Last {
		w.tail = nil // segments are append-only, so the next append starts a new segment
	}
	return w.removeEmptySegments(), nil
}

// removeEmptySegments removes the empty segments from w.segments and returns them. It keeps the segment that w.tail
// writes to.
func (w *wal) removeEmptySegments() (empty []walSegment) {
	w.segments = slices.DeleteFunc(w.segments, func(s walSegment) bool {
		if s.First <= s.Last || s.reader == w.tail {
			return false
		}
		empty = append(empty, s)
		return true
	})
	return empty
}

// deleteSegments closes segments and deletes their files. err is the result of committing the manifest without
// them; if it is not nil, the files are kept.
func (w *wal) deleteSegments(segments []walSegment, err error) error {
	for _, s := range segments {
		_ = s.reader.Close() // all data was already fsynced
		if err == nil {
			err = w.filer.Delete(s.Base, s.ID)
		}
	}
	return err
}

// commitManifest saves the manifest if it has changed.
func (w *wal) commitManifest() error {
	b := w.encodeManifest()
	if bytes.Equal(b, w.saved) {
		return nil
	}
	if err := w.files.o.runStepHook("manifest"); err != nil {
		return err
	}
	w.saved = b
	return w.save(b)
}

// close closes the files. If clean is true, it first records the last index in the manifest, so that corruption in
// the last append is not mistaken for a torn write.
func (w *wal) close(clean bool) (err error) {
	w.writing.Lock()
	defer w.writing.Unlock()
	w.files.deleteSpareSegment()
	if clean && w.failed == nil {
		err = w.commitManifest()
	}
	w.failed = os.ErrClosed
	for _, s := range w.segments {
		if s.reader != nil {
			_ = s.reader.Close() // all data was already fsynced
		}
	}
	return err
}
