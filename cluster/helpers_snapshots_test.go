package cluster

import (
	"io"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

// memSnapshots keeps the newest snapshot in memory. Like the store on disk it shows one only when it is complete;
// raft.InmemSnapshotStore alone lists it while it is being written.
type memSnapshots struct {
	mu          sync.Mutex
	newest      *raft.InmemSnapshotStore
	index, term uint64
	latest      *raft.InmemSnapshotStore // completed last; a leader can send one that is not the newest
}

func newMemSnapshots() *memSnapshots { return &memSnapshots{newest: raft.NewInmemSnapshotStore()} }

func (m *memSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	store := raft.NewInmemSnapshotStore()
	sink, err := store.Create(v, index, term, c, cIndex, t)
	return &memSink{SnapshotSink: sink, publish: func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.latest = store
		if term > m.term || (term == m.term && index >= m.index) {
			m.newest, m.index, m.term = store, index, term
		}
	}}, err
}

func (m *memSnapshots) List() ([]*raft.SnapshotMeta, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.newest.List()
}

func (m *memSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.latest != nil {
		if meta, r, err := m.latest.Open(id); err == nil {
			return meta, r, nil
		}
	}
	return m.newest.Open(id)
}

type memSink struct {
	raft.SnapshotSink
	publish func()
	ended   sync.Once
}

func (s *memSink) Close() error  { s.ended.Do(s.publish); return nil }
func (s *memSink) Cancel() error { s.ended.Do(func() {}); return nil }

func TestOnlyCompleteSnapshotsAreListed(t *testing.T) {
	m := newMemSnapshots()
	create := func(index uint64) raft.SnapshotSink {
		sink, err := m.Create(1, index, 1, raft.Configuration{}, 0, nil)
		if err != nil {
			t.Fatal(err)
		}
		return sink
	}
	older, complete, cancelled := create(1), create(2), create(3)
	create(4)
	_, _, _, _ = complete.Close(), older.Close(), cancelled.Cancel(), cancelled.Close()
	if list, _ := m.List(); len(list) != 1 || list[0].Index != 2 {
		t.Errorf("%v are listed, want index 2", list)
	}
}
