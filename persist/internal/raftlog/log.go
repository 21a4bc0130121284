package raftlog

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sort"
	"sync"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// The stores for a Log's entries.
const (
	Bolt = "bolt" // entries are in the bbolt file; two fsyncs per append
	WAL  = "wal"  // entries are in segment files; one fsync per append
)

// Options of a Log.
type Options struct {
	// Store is Bolt or WAL. An existing log is converted if necessary. If Store is empty, an existing log keeps its
	// store and a new log uses Bolt.
	Store string
	// NoSync skips fsync. It exists only to prove that tests detect a missing fsync.
	NoSync bool
	// Logger logs failed writes; nil: none. See boltLogger.
	Logger *slog.Logger

	// For tests.
	commit      func(func() error) error // wraps every transaction
	step        func(name string) error  // called before each step that changes a WAL or converts a log
	segmentSize uint64
}

func (o *Options) runStepHook(step string) error {
	if o.step == nil {
		return nil
	}
	return o.step(step)
}

// Log stores Raft's votes in a bbolt file, and Raft's entries in the same file or in a write-ahead log (WAL). The
// WAL supports only the operations that Raft needs: appending consecutive entries, and deleting a prefix or a
// suffix.
//
// Log implements raft.LogStore and raft.StableStore, and is safe for concurrent use. Every write is fsynced before
// it returns. After a write error the state on disk is unknown, so every later write fails with the same error, and
// the node must stop. The error for a full disk wraps syscall.ENOSPC.
//
// bbolt has no data checksums, so Log adds a checksum to each StableStore value and to each entry, including the
// entry's index, term and type. The error for a checksum mismatch wraps fileerr.ErrDamaged.
type Log struct {
	path  string
	store *raftboltdb.BoltStore
	file  *os.File // the file that l.store has open
	keys  [][]byte // the StableStore's keys when the log was opened

	wal    *wal // nil if the entries are in bbolt
	walDir string

	commit func(func() error) error // wraps every transaction

	deleting sync.Mutex // held during a deletion, when l.entries may still list entries that are gone from disk

	mu      sync.Mutex  // guards what follows
	entries []entryMeta // the stored entries, in index order
	bytes   int64       // total size of the entries
	failed  error       // the first write error or bbolt panic; fails all later writes
	broken  error       // set after a bbolt panic; fails all later bbolt calls
}

var (
	_ raft.LogStore    = (*Log)(nil)
	_ raft.StableStore = (*Log)(nil)
)

// entryMeta is the in-memory metadata of a stored entry.
type entryMeta struct {
	index uint64
	size  uint32 // bytes in the file, roughly
}

// entryOverhead is roughly how many bytes an entry needs in the file besides its data: field names, numeric fields
// and the checksum.
const entryOverhead = 90

// Limits on how much one transaction deletes, because a deletion blocks appends.
const (
	deleteEntries = 256
	deleteBytes   = 1 << 20
)

// Store returns Bolt or WAL.
func (l *Log) Store() string {
	if l.wal != nil {
		return WAL
	}
	return Bolt
}

// Bytes is the size of all entries, roughly.
func (l *Log) Bytes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes
}

// Bounds returns the indexes of the first and last entry, or 0 and 0 if there are none.
func (l *Log) Bounds() (first, last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.entries); n > 0 {
		first, last = l.entries[0].index, l.entries[n-1].index
	}
	return first, last
}

// HasRange reports whether the log has every entry in [from, to].
func (l *Log) HasRange(from, to uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if to < from {
		return true // the range is empty
	}
	a, b := l.searchEntries(from), l.searchEntries(to)
	return b < len(l.entries) && l.entries[a].index == from && l.entries[b].index == to && uint64(b-a) == to-from
}

// searchEntries returns the position in l.entries of the first entry at or after index. The caller holds mu.
func (l *Log) searchEntries(index uint64) int {
	return sort.Search(len(l.entries), func(i int) bool { return l.entries[i].index >= index })
}

// FirstIndex is the index of the first entry, or 0 if there is none.
func (l *Log) FirstIndex() (uint64, error) {
	first, _ := l.Bounds()
	return first, nil
}

// LastIndex is the index of the last entry, or 0 if there is none.
func (l *Log) LastIndex() (uint64, error) {
	_, last := l.Bounds()
	return last, nil
}

// IsMonotonic returns false, because the log may have gaps, for example after a snapshot from another node. If it
// returned true, Raft would empty the log when it installs a snapshot, and lose acknowledged entries after that
// snapshot.
func (l *Log) IsMonotonic() bool { return false }

// GetLog reads an entry into e, or returns raft.ErrLogNotFound.
func (l *Log) GetLog(index uint64, e *raft.Log) error {
	err := l.readEntry(index, e)
	if err == raft.ErrLogNotFound && l.HasRange(index, index) {
		err = l.rereadMissingEntry(index, e)
	}
	if err == nil || err == raft.ErrLogNotFound { // not wrapped, because raft compares it with ==
		return err
	}
	return fmt.Errorf("read entry %d of the log %s: %w", index, l.path, err)
}

// rereadMissingEntry retries a read with deletions locked out. This distinguishes a lost entry from a race with an
// append or a deletion.
func (l *Log) rereadMissingEntry(index uint64, e *raft.Log) error {
	l.deleting.Lock()
	defer l.deleting.Unlock()
	if !l.HasRange(index, index) {
		return raft.ErrLogNotFound
	}
	if err := l.readEntry(index, e); err != raft.ErrLogNotFound {
		return err
	}
	return fileerr.Damaged("previously stored data is missing")
}

// readEntry reads an entry and checks it.
func (l *Log) readEntry(index uint64, e *raft.Log) error {
	if l.wal != nil {
		return l.wal.get(index, e)
	}
	*e = raft.Log{} // reset, because decoding leaves absent fields unchanged
	if err := l.runRecoveringPanics(func() error { return l.store.GetLog(index, e) }); err != nil {
		return err
	}
	return verifyAndStripChecksum(index, e)
}

// StoreLog stores one entry.
func (l *Log) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs stores entries atomically. The whole batch is written and fsynced together (group commit).
func (l *Log) StoreLogs(es []*raft.Log) error {
	if err := l.runWrite(func() error { return l.append(es) }); err != nil {
		return fmt.Errorf("write to the log %s: %w", l.path, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range es {
		l.trackEntry(e)
	}
	return nil
}

func (l *Log) append(es []*raft.Log) error {
	if l.wal != nil {
		return l.wal.append(es)
	}
	copies := make([]raft.Log, len(es)) // add checksums to copies, because raft is still sending the originals
	sealed := make([]*raft.Log, len(es))
	for i, e := range es {
		copies[i] = *e
		sealed[i] = addChecksum(&copies[i])
	}
	return l.store.StoreLogs(sealed)
}

func (l *Log) trackEntry(e *raft.Log) {
	l.insertEntryMeta(entryMeta{e.Index, uint32(len(e.Data) + len(e.Extensions) + entryOverhead)})
}

// insertEntryMeta adds e to l.entries, replacing any entry with the same index. The caller holds mu, unless the log
// is still being opened.
func (l *Log) insertEntryMeta(e entryMeta) {
	i := l.searchEntries(e.index)
	if i < len(l.entries) && l.entries[i].index == e.index {
		l.bytes -= int64(l.entries[i].size)
		l.entries[i] = e
	} else {
		l.entries = slices.Insert(l.entries, i, e)
	}
	l.bytes += int64(e.size)
}

// DeleteRange deletes the entries in [lo, hi]. With bbolt it deletes in small batches, so that appends do not wait
// long; a WAL needs only one step. Raft deletes either a prefix (old entries) or a suffix (entries that conflict
// with a new leader's). A prefix is deleted oldest first and a suffix newest first, so a crash leaves no gap.
func (l *Log) DeleteRange(lo, hi uint64) error {
	_, last := l.Bounds()
	fromTop := hi >= last
	for hi = min(hi, last); ; {
		from, to, ok := l.nextDeleteBatch(lo, hi, fromTop)
		if !ok {
			return nil
		}
		if err := l.deleteBatch(from, to); err != nil {
			return fmt.Errorf("delete entries %d to %d of the log %s: %w", from, to, l.path, err)
		}
	}
}

// deleteBatch deletes entries in one transaction.
func (l *Log) deleteBatch(from, to uint64) error {
	l.deleting.Lock()
	defer l.deleting.Unlock()
	err := l.runWrite(func() error {
		if l.wal != nil {
			return l.wal.deleteRange(from, to)
		}
		return l.store.DeleteRange(from, to)
	})
	if err == nil {
		l.untrackEntries(from, to)
	}
	return err
}

// nextDeleteBatch returns the subrange of [lo, hi] that the next transaction deletes.
func (l *Log) nextDeleteBatch(lo, hi uint64, fromTop bool) (from, to uint64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	end := l.searchEntries(hi + 1)
	part := l.entries[min(l.searchEntries(lo), end):end]
	n, size := 0, uint32(0)
	if l.wal != nil {
		n = len(part)
	}
	for n < len(part) && n < deleteEntries && size < deleteBytes {
		if fromTop {
			size += part[len(part)-1-n].size
		} else {
			size += part[n].size
		}
		n++
	}
	if n == 0 {
		return 0, 0, false
	}
	if fromTop {
		part = part[len(part)-n:]
	}
	return part[0].index, part[n-1].index, true
}

// untrackEntries removes the entries in [from, to] from l.entries. A concurrent compaction may have removed some
// already.
func (l *Log) untrackEntries(from, to uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a, b := l.searchEntries(from), l.searchEntries(to+1)
	for _, e := range l.entries[a:b] {
		l.bytes -= int64(e.size)
	}
	if a == 0 {
		l.entries = l.entries[b:] // the dropped prefix is freed when the slice next grows
	} else {
		l.entries = slices.Delete(l.entries, a, b)
	}
}

// RenameFile renames a file within its directory, and fsyncs the directory. It lets package cluster rename files
// durably without importing package persist.
func (*Log) RenameFile(source, dest string) error { return durable.Default.Rename(source, dest) }

// Close closes the files. No method may be called after it.
func (l *Log) Close() (err error) {
	if l.wal != nil {
		err = l.wal.close(l.failure() == nil)
	}
	return errors.Join(err, l.closeStore())
}
