package persist

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// testing.T and rapid.T.
type tester interface {
	Helper()
	Fatal(...any)
	Fatalf(string, ...any)
}

func newSnapshots(t tester, dir string, o SnapshotOptions) *Snapshots {
	t.Helper()
	s, err := OpenSnapshots(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

var someNodes = raft.Configuration{Servers: []raft.Server{
	{ID: "n1.00000000000000aa", Address: "127.0.0.1:7401"},
	{Suffrage: raft.Nonvoter, ID: "n2.00000000000000bb", Address: "node-2.example:7401"},
}}

// randomBytes are the same for the same seed.
func randomBytes(seed uint64, size int) []byte {
	var key [32]byte
	order.PutUint64(key[:], seed)
	b := make([]byte, size)
	_, _ = rand.NewChaCha8(key).Read(b) // never fails
	return b
}

// writeTo writes content to a sink in writes of all sizes.
func writeTo(sink raft.SnapshotSink, seed uint64, content []byte) error {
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

// tryWrite writes a snapshot whose content is random, with index as the seed.
func tryWrite(s *Snapshots, index uint64, size int) (id string, err error) {
	sink, err := s.Create(1, index, 3, someNodes, index-1, nil)
	if err != nil {
		return "", err
	}
	if err := writeTo(sink, index, randomBytes(index, size)); err != nil {
		return "", errors.Join(err, sink.Cancel())
	}
	return sink.ID(), sink.Close()
}

func writeSnapshot(t tester, s *Snapshots, index uint64, size int) (id string) {
	t.Helper()
	id, err := tryWrite(s, index, size)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func readSnapshot(s *Snapshots, id string) (*raft.SnapshotMeta, []byte, error) {
	meta, r, err := s.Open(id)
	if err != nil {
		return nil, nil, err
	}
	defer r.Close()
	b, err := io.ReadAll(r)
	return meta, b, err
}

// listed are the indexes of the snapshots, each of which must be as it was
// written, of its size.
func listed(t tester, s *Snapshots, size func(index uint64) int) (indexes []uint64) {
	t.Helper()
	list, err := s.List()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range list {
		meta, b, err := readSnapshot(s, m.ID)
		if err != nil || fmt.Sprint(meta) != fmt.Sprint(m) || !bytes.Equal(b, randomBytes(m.Index, size(m.Index))) || m.Size != int64(len(b)) ||
			m.Version != 1 || m.Term != 3 || m.ConfigurationIndex != m.Index-1 || fmt.Sprint(m.Configuration) != fmt.Sprint(someNodes) {
			t.Fatalf("snapshot %d is not what was written: %+v, %d bytes, %v", m.Index, m, len(b), err)
		}
		indexes = append(indexes, m.Index)
	}
	return indexes
}

func files(t tester, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func sizeOf(t *testing.T, path string) int64 {
	t.Helper()
	info, err := os.Stat(path)
	must(t, err)
	return info.Size()
}

func TestASnapshotIsReadAsItWasWritten(t *testing.T) {
	for _, size := range []int{0, 1, snapshotChunk - 1, snapshotChunk, snapshotChunk + 1, syncBytes, 3*syncBytes + 5} {
		s := newSnapshots(t, filepath.Join(t.TempDir(), "[a]", SnapshotDir), SnapshotOptions{})
		writeSnapshot(t, s, 7, size)
		s = newSnapshots(t, s.dir, SnapshotOptions{}) // a restart
		if got := listed(t, s, func(uint64) int { return size }); !slices.Equal(got, []uint64{7}) {
			t.Fatalf("%d bytes: %v are listed", size, got)
		}
	}
}

// A leader can send a snapshot that is older than those of its follower, which opens it after it has stored it.
func TestTheSnapshotThatWasJustStoredCanBeOpened(t *testing.T) {
	dir := t.TempDir()
	s := newSnapshots(t, dir, SnapshotOptions{})
	writeSnapshot(t, s, 20, 100)
	writeSnapshot(t, s, 30, 100)
	if meta, _, err := readSnapshot(s, writeSnapshot(t, s, 10, 100)); err != nil || meta.Index != 10 {
		t.Fatalf("%+v, %v", meta, err)
	}
	writeSnapshot(t, s, 40, 100)
	if got := files(t, dir); len(got) != 2 {
		t.Errorf("after the next snapshot, the folder has %q", got)
	}
}

// TestAnOlderSnapshotIsUsedOnlyIfTheLogReachesBack: without the entries in
// between, the node would forget what it has acknowledged.
func TestAnOlderSnapshotIsUsedOnlyIfTheLogReachesBack(t *testing.T) {
	type span [2]uint64
	for name, c := range map[string]struct {
		entries  []span
		good     []uint64 // snapshots, oldest first
		damaged  []uint64 // newer than those
		want     []uint64 // listed
		advising bool
	}{
		"a new node":                         {},
		"no snapshot yet":                    {entries: []span{{1, 9}}},
		"no snapshot, and entries missing":   {entries: []span{{5, 9}}, advising: true},
		"all is well":                        {[]span{{95, 120}}, []uint64{50, 100}, nil, []uint64{100}, false},
		"the log reaches further back":       {[]span{{40, 120}}, []uint64{50, 100}, nil, []uint64{100, 50}, false},
		"the log was emptied":                {nil, []uint64{50, 100}, nil, []uint64{100}, false},
		"installed, the log is older":        {[]span{{40, 70}}, []uint64{50, 100}, nil, []uint64{100}, false},
		"installed, then entries":            {[]span{{40, 70}, {101, 120}}, []uint64{50, 100}, nil, []uint64{100}, false},
		"entries after the snapshot missing": {[]span{{105, 120}}, []uint64{50, 100}, nil, nil, true},
		"damaged, the log reaches back":      {[]span{{51, 120}}, []uint64{50}, []uint64{100}, []uint64{50}, false},
		"damaged, and a gap of one":          {[]span{{52, 120}}, []uint64{50}, []uint64{100}, nil, true},
		"damaged, the log ends before":       {[]span{{40, 99}}, []uint64{50}, []uint64{100}, nil, true},
		"damaged, the log has a gap":         {[]span{{40, 70}, {101, 120}}, []uint64{50}, []uint64{100}, nil, true},
		"damaged, the log is empty":          {nil, []uint64{50}, []uint64{100}, nil, true},
		"all are damaged":                    {[]span{{40, 120}}, nil, []uint64{50, 100}, nil, true},
		"all are damaged, the log is whole":  {[]span{{1, 120}}, nil, []uint64{50, 100}, nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			l := newLog(t, filepath.Join(dir, LogFileName), LogOptions{NoSync: true})
			for _, s := range c.entries {
				must(t, l.StoreLogs(entriesFrom(s[0], s[1], 1, 1)))
			}
			s := newSnapshots(t, filepath.Join(dir, SnapshotDir), SnapshotOptions{})
			for _, i := range c.good {
				writeSnapshot(t, s, i, 10)
			}
			for _, i := range c.damaged {
				n, err := parseSnapshotName(writeSnapshot(t, s, i, 10))
				must(t, err)
				must(t, os.Truncate(s.path(n), 10_000))
			}
			err := s.Check(l)
			if c.advising {
				if err == nil || !strings.Contains(err.Error(), "let it join again") {
					t.Errorf("the sentence is: %v", err)
				}
			} else if got := listed(t, s, func(uint64) int { return 10 }); err != nil || fmt.Sprint(got) != fmt.Sprint(c.want) {
				t.Errorf("%v are listed, want %v; %v", got, c.want, err)
			}
			must(t, l.Close())
		})
	}
}
