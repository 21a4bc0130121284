//go:build unix

package sim

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// moment is a kind of access to a node's disk. Faults of TestElections are aimed at moments.
type moment string

const (
	atTerm         moment = "a new term"
	atVote         moment = "a vote"
	atFirstEntry   moment = "a leader's first entry"
	atAppend       moment = "an append"
	atTruncation   moment = "a truncation"
	atOwnSnapshot  moment = "a node's own snapshot"
	atInstall      moment = "a snapshot's installation"
	atAfterInstall moment = "the append after an installation"
	atRead         moment = "a read of the log"
)

// raftDisk is the log and the snapshot store of one run of a node, in memory. Like persist.Log, the log allows a gap.
type raftDisk struct {
	store  string                    // wal or bolt
	access func(m moment, do func()) // takes the time of a sync, and calls do at some point of that time

	mu        sync.Mutex
	entries   []raft.Log // sorted by index
	values    map[string][]byte
	numbers   map[string]uint64
	snapshots []storedSnapshot // the newest first
	installed bool             // a snapshot was installed after the last append
}

type storedSnapshot struct {
	meta raft.SnapshotMeta
	data []byte
}

func newRaftDisk(store string) *raftDisk {
	return &raftDisk{store: store, values: map[string][]byte{}, numbers: map[string]uint64{}}
}

// afterCrash returns what a crash at this instant leaves.
func (d *raftDisk) afterCrash() *raftDisk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &raftDisk{
		store:     d.store,
		entries:   slices.Clone(d.entries),
		values:    maps.Clone(d.values),
		numbers:   maps.Clone(d.numbers),
		snapshots: slices.Clone(d.snapshots),
	}
}

func (d *raftDisk) locked(do func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	do()
}

func (d *raftDisk) write(m moment, change func()) { d.access(m, func() { d.locked(change) }) }

func (d *raftDisk) Store() string { return d.store }
func (d *raftDisk) Bytes() int64  { return 0 } // only the plan takes snapshots
func (d *raftDisk) Close() error  { return nil }

func (d *raftDisk) bounds() (first, last uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.entries) == 0 {
		return 0, 0
	}
	return d.entries[0].Index, d.entries[len(d.entries)-1].Index
}

func (d *raftDisk) FirstIndex() (uint64, error) {
	first, _ := d.bounds()
	return first, nil
}

func (d *raftDisk) LastIndex() (uint64, error) {
	_, last := d.bounds()
	return last, nil
}

func (d *raftDisk) findEntry(index uint64) (raft.Log, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, found := slices.BinarySearchFunc(d.entries, index, func(e raft.Log, index uint64) int { return int(e.Index) - int(index) })
	if !found {
		return raft.Log{}, raft.ErrLogNotFound
	}
	return d.entries[i], nil
}

func (d *raftDisk) GetLog(index uint64, e *raft.Log) (err error) {
	d.access(atRead, func() { *e, err = d.findEntry(index) })
	return err
}

func (d *raftDisk) StoreLog(e *raft.Log) error { return d.StoreLogs([]*raft.Log{e}) }

func (d *raftDisk) StoreLogs(entries []*raft.Log) error {
	if _, last := d.bounds(); entries[0].Index <= last {
		return fmt.Errorf("entry %d does not come after entry %d", entries[0].Index, last)
	}
	m := atAppend
	d.locked(func() {
		if d.installed {
			m = atAfterInstall
		} else if entries[0].Type == raft.LogNoop {
			m = atFirstEntry
		}
		d.installed = false
	})
	d.write(m, func() {
		for _, e := range entries {
			d.entries = append(d.entries, *e)
		}
	})
	return nil
}

func (d *raftDisk) DeleteRange(low, high uint64) error {
	d.write(atTruncation, func() {
		d.entries = slices.DeleteFunc(d.entries, func(e raft.Log) bool { return low <= e.Index && e.Index <= high })
	})
	return nil
}

func momentOfKey(key []byte) moment {
	if bytes.HasPrefix(key, []byte("LastVote")) {
		return atVote
	}
	return atTerm
}

func (d *raftDisk) Set(key, value []byte) error {
	d.write(momentOfKey(key), func() { d.values[string(key)] = bytes.Clone(value) })
	return nil
}

func (d *raftDisk) SetUint64(key []byte, value uint64) error {
	d.write(momentOfKey(key), func() { d.numbers[string(key)] = value })
	return nil
}

func (d *raftDisk) Get(key []byte) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	value, found := d.values[string(key)]
	if !found {
		return nil, errors.New("not found") // Raft matches this text
	}
	return value, nil
}

func (d *raftDisk) GetUint64(key []byte) (uint64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.numbers[string(key)], nil
}

func (d *raftDisk) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	meta := raft.SnapshotMeta{
		Version: version, ID: fmt.Sprint(term, "-", index), Index: index, Term: term,
		Configuration: members, ConfigurationIndex: membersIndex,
	}
	return &snapshotSink{disk: d, meta: meta}, nil
}

func (d *raftDisk) List() (list []*raft.SnapshotMeta, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.snapshots {
		list = append(list, &s.meta)
	}
	return list, nil
}

func (d *raftDisk) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.snapshots {
		if s.meta.ID == id {
			return &s.meta, io.NopCloser(bytes.NewReader(s.data)), nil
		}
	}
	return nil, nil, fmt.Errorf("no snapshot %s", id)
}

type snapshotSink struct {
	bytes.Buffer
	disk   *raftDisk
	meta   raft.SnapshotMeta
	closed bool
}

func (s *snapshotSink) ID() string    { return s.meta.ID }
func (s *snapshotSink) Cancel() error { return nil }

func (s *snapshotSink) Close() error {
	if s.closed {
		return nil
	}
	s.closed = true
	s.meta.Size = int64(s.Len())
	d := s.disk
	m := atOwnSnapshot
	if last, _ := d.findEntry(s.meta.Index); last.Term != s.meta.Term {
		m = atInstall
	}
	d.write(m, func() {
		d.installed = m == atInstall
		d.snapshots = append(d.snapshots, storedSnapshot{s.meta, s.Bytes()})
		slices.SortStableFunc(d.snapshots, func(a, b storedSnapshot) int { return int(b.meta.Index) - int(a.meta.Index) })
	})
	return nil
}
