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

	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// The stores for a Log's entries.
const (
	Bolt = "bolt" // in the log's bbolt file: two syncs per append
	WAL  = "wal"  // in segment files beside it: one sync per append
)

// Options of a Log.
type Options struct {
	// Store is Bolt or WAL; an existing log is converted to it. "": that of the existing log, else Bolt.
	Store string
	// NoSync does not wait for the disk. It exists only to prove that tests notice it.
	NoSync bool
	// Logger logs failed writes; nil: none. See boltLogger.
	Logger *slog.Logger

	// For tests.
	commit      func(func() error) error // around every transaction
	step        func(name string) error  // before each step that changes a WAL or converts a log
	segmentSize uint64
}

func (o *Options) runStepHook(step string) error {
	if o.step == nil {
		return nil
	}
	return o.step(step)
}

// Log stores Raft's votes in a bbolt file, and its entries there or in a write-ahead log (WAL). A WAL does what
// Raft needs and no more: it appends consecutive entries after the last one, and deletes a prefix or a suffix.
//
// Log is a raft.LogStore and a raft.StableStore. When a
// method returns, what it has stored is on disk. After an error nobody knows what is on disk, so every later
// write fails with the same error, and the node must end. The error of a full disk wraps syscall.ENOSPC. Any
// goroutine may call the methods.
//
// bbolt does not check its data. So each entry has a checksum with its index, term and type, and so has each
// value of the StableStore. The error of a damaged one wraps fileerr.ErrDamaged.
type Log struct {
	path  string
	store *raftboltdb.BoltStore
	file  *os.File // under it
	keys  [][]byte // of the StableStore, when it was opened

	wal    *wal // nil: the entries are in store
	walDir string

	commit func(func() error) error // around every transaction

	deleting sync.Mutex // held while entries may list some that have left the file

	mu      sync.Mutex  // guards what follows
	entries []entryMeta // those in the file, in order
	bytes   int64       // of them
	failed  error       // of the first write that failed, or broken
	broken  error       // of a panic of bbolt
}

var (
	_ raft.LogStore    = (*Log)(nil)
	_ raft.StableStore = (*Log)(nil)
)

// entryMeta is what we keep in memory of an entry.
type entryMeta struct {
	index uint64
	size  uint32 // bytes in the file, roughly
}

// entryOverhead is roughly how many bytes an entry needs in the file besides its data: the names of its
// fields, numbers and the checksum.
const entryOverhead = 90

// Limits of what one transaction deletes. New entries wait for it.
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

// HasRange reports whether the log has all entries from one index to another.
func (l *Log) HasRange(from, to uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if to < from {
		return true // there are none to have
	}
	a, b := l.searchEntries(from), l.searchEntries(to)
	return b < len(l.entries) && l.entries[a].index == from && l.entries[b].index == to && uint64(b-a) == to-from
}

// searchEntries returns the position of the first entry whose index is at least this. The caller holds the lock.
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

// IsMonotonic is false, because a stored entry need not follow the last one, for example after a snapshot
// from another node. Raft empties a monotonic store when it installs a snapshot, even of acknowledged entries
// after that snapshot.
func (l *Log) IsMonotonic() bool { return false }

// GetLog reads an entry into e, or returns raft.ErrLogNotFound.
func (l *Log) GetLog(index uint64, e *raft.Log) error {
	err := l.readEntry(index, e)
	if err == raft.ErrLogNotFound && l.HasRange(index, index) {
		err = l.rereadMissingEntry(index, e)
	}
	if err == nil || err == raft.ErrLogNotFound { // raft compares this one with ==
		return err
	}
	return fmt.Errorf("read entry %d of the log %s: %w", index, l.path, err)
}

// rereadMissingEntry tells an entry that was just being stored or deleted from one that the file has lost.
func (l *Log) rereadMissingEntry(index uint64, e *raft.Log) error {
	l.deleting.Lock()
	defer l.deleting.Unlock()
	if !l.HasRange(index, index) {
		return raft.ErrLogNotFound
	}
	if err := l.readEntry(index, e); err != raft.ErrLogNotFound {
		return err
	}
	return fileerr.Damaged("it was stored and is missing")
}

// readEntry reads an entry and checks it.
func (l *Log) readEntry(index uint64, e *raft.Log) error {
	if l.wal != nil {
		return l.wal.get(index, e)
	}
	*e = raft.Log{} // fields that are not in the file would keep their old value
	if err := l.runRecoveringPanics(func() error { return l.store.GetLog(index, e) }); err != nil {
		return err
	}
	return verifyAndStripChecksum(index, e)
}

// StoreLog stores one entry.
func (l *Log) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs stores entries, all or none.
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
	copies := make([]raft.Log, len(es)) // raft is still sending the entries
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

// insertEntryMeta records an entry that is in the file. The caller holds the lock.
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

// DeleteRange deletes the entries from lo to hi in small steps, so that new entries do not wait long. Raft
// deletes old entries from the low end, and entries that another leader has decided differently from the high
// end. We keep that order, so a crash leaves no gap. A WAL needs only one step.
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

// nextDeleteBatch returns the part of lo to hi that the next transaction deletes.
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

// untrackEntries removes entries from memory. A concurrent compaction may have removed some already.
func (l *Log) untrackEntries(from, to uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a, b := l.searchEntries(from), l.searchEntries(to+1)
	for _, e := range l.entries[a:b] {
		l.bytes -= int64(e.size)
	}
	if a == 0 {
		l.entries = l.entries[b:] // append frees the rest when it grows the slice
	} else {
		l.entries = slices.Delete(l.entries, a, b)
	}
}

// Close closes the files. No method may be called after it.
func (l *Log) Close() (err error) {
	if l.wal != nil {
		err = l.wal.close(l.failure() == nil)
	}
	return errors.Join(err, l.closeStore())
}
