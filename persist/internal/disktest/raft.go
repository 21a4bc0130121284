package disktest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"

	"github.com/hashicorp/raft"
)

// Entry returns a log entry with size bytes of data, determined by index and term.
func Entry(index, term uint64, size int) *raft.Log {
	return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: RandomBytes(index<<8|term, size)}
}

// Entries returns consecutive entries of one term, with indexes in [from, to].
func Entries(from, to, term uint64, size int) (es []*raft.Log) {
	for i := from; i <= to; i++ {
		es = append(es, Entry(i, term, size))
	}
	return es
}

// Nodes is the configuration in the snapshots of tests.
var Nodes = raft.Configuration{Servers: []raft.Server{
	{ID: "n1.00000000000000aa", Address: "127.0.0.1:7401"},
	{Suffrage: raft.Nonvoter, ID: "n2.00000000000000bb", Address: "node-2.example:7401"},
}}

// WriteInPieces writes content to a sink in writes of random sizes.
func WriteInPieces(sink raft.SnapshotSink, seed uint64, content []byte) error {
	rng := rand.New(rand.NewPCG(seed, 1))
	for len(content) > 0 {
		n := min(1+rng.IntN(1<<rng.IntN(21)), len(content))
		if m, err := sink.Write(content[:n]); err != nil || m != n {
			return fmt.Errorf("%d of %d bytes: %w", m, n, err)
		}
		content = content[n:]
	}
	return nil
}

// TryWriteSnapshot writes a snapshot whose content is random, with index as the seed.
func TryWriteSnapshot(s raft.SnapshotStore, index uint64, size int) (id string, err error) {
	sink, err := s.Create(1, index, 3, Nodes, index-1, nil)
	if err != nil {
		return "", err
	}
	if err := WriteInPieces(sink, index, RandomBytes(index, size)); err != nil {
		return "", errors.Join(err, sink.Cancel())
	}
	return sink.ID(), sink.Close()
}

// WriteSnapshot is TryWriteSnapshot, but fails the test on an error.
func WriteSnapshot(t T, s raft.SnapshotStore, index uint64, size int) (id string) {
	t.Helper()
	id, err := TryWriteSnapshot(s, index, size)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// ReadSnapshot returns the content of a snapshot, up to the first error.
func ReadSnapshot(s raft.SnapshotStore, id string) (*raft.SnapshotMeta, []byte, error) {
	meta, r, err := s.Open(id)
	if err != nil {
		return nil, nil, err
	}
	defer r.Close()
	b, err := io.ReadAll(r)
	return meta, b, err
}

// VerifySnapshots checks that each listed snapshot has the size, content and metadata that WriteSnapshot gave it,
// and returns their indexes.
func VerifySnapshots(t T, s raft.SnapshotStore, size func(index uint64) int) (indexes []uint64) {
	t.Helper()
	list, err := s.List()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range list {
		meta, b, err := ReadSnapshot(s, m.ID)
		if err != nil || fmt.Sprint(meta) != fmt.Sprint(m) || !bytes.Equal(b, RandomBytes(m.Index, size(m.Index))) || m.Size != int64(len(b)) ||
			m.Version != 1 || m.Term != 3 || m.ConfigurationIndex != m.Index-1 || fmt.Sprint(m.Configuration) != fmt.Sprint(Nodes) {
			t.Fatalf("snapshot %d is not what was written: %+v, %d bytes, %v", m.Index, m, len(b), err)
		}
		indexes = append(indexes, m.Index)
	}
	return indexes
}
