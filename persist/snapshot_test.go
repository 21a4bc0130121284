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

// crashImage is a folder as a crash would leave it now. Its files are the same ones:
// whoever writes them must wait until the image was looked at.
func crashImage(t *testing.T, dir string) string {
	t.Helper()
	to := t.TempDir()
	for _, name := range files(t, dir) {
		must(t, os.Link(filepath.Join(dir, name), filepath.Join(to, name)))
	}
	return to
}

// TestACrashAtAnyStepLeavesWholeSnapshots looks at the folder before and after
// every write, sync and rename: there is the snapshot of before, or both,
// and a file gets its name after all of it was synced.
func TestACrashAtAnyStepLeavesWholeSnapshots(t *testing.T) {
	t.Parallel()
	const size = 2*syncBytes + 1000
	dir := t.TempDir()
	writeSnapshot(t, newSnapshots(t, dir, SnapshotOptions{}), 5, 10_000)
	var steps []string
	look := func(step string) {
		steps = append(steps, step)
		s := newSnapshots(t, crashImage(t, dir), SnapshotOptions{})
		got := listed(t, s, func(i uint64) int {
			if i == 5 {
				return 10_000
			}
			return size
		})
		if want := []uint64{5}; !slices.Equal(got, want) && !slices.Equal(got, []uint64{9, 5}) {
			t.Errorf("after %q: %v", steps, got)
		}
		if got := files(t, s.dir); slices.ContainsFunc(got, func(n string) bool { return strings.HasSuffix(n, newSuffix) }) {
			t.Errorf("after %q what is unfinished stays: %q", steps, got)
		}
	}
	disk := &durable{
		sync: func(f *os.File) error { look("sync"); return onDisk.sync(f) },
		place: func(tmp, dest string) error {
			look("place")
			defer look("placed")
			return os.Rename(tmp, dest)
		},
		syncFolder: func(dir string) error { look("folder"); return onDisk.syncFolder(dir) },
	}
	o := SnapshotOptions{disk: disk, write: func(do func() error) error {
		err := do()
		look("write")
		return err
	}}
	if _, err := tryWrite(newSnapshots(t, dir, o), 9, size); err != nil {
		t.Fatal(err)
	}
	look("done")
	syncs := 0
	for i, step := range steps {
		if step == "sync" {
			syncs++
		}
		if step == "place" && !slices.Equal(steps[i-1:], []string{"sync", "place", "placed", "folder", "done"}) {
			t.Errorf("the snapshot gets its name in the wrong order: %q", steps)
		}
	}
	if syncs != 3 {
		t.Errorf("%d syncs of %d bytes, want one each %d and one at the end", syncs, size, syncBytes)
	}
}

// Whoever writes gigabytes to a broken sink learns of it before the end. A later sync would succeed, although the system
// has dropped the data.
func TestWritesEndWhenTheDiskHasFailed(t *testing.T) {
	failure := errDisk
	disk := &durable{place: os.Rename, syncFolder: onDisk.syncFolder, sync: func(*os.File) error {
		err := failure
		failure = nil
		return err
	}}
	s := newSnapshots(t, t.TempDir(), SnapshotOptions{disk: disk})
	sink, err := s.Create(1, 9, 3, someNodes, 1, nil)
	must(t, err)
	for range 2 {
		if _, err := sink.Write(make([]byte, 2*syncBytes)); !errors.Is(err, errDisk) {
			t.Errorf("Write: %v", err)
		}
	}
	if err := sink.Close(); !errors.Is(err, errDisk) {
		t.Errorf("Close: %v", err)
	}
	if left := files(t, s.dir); len(left) > 0 {
		t.Errorf("%q is left", left)
	}
}

func TestASnapshotThatWasCutShortMeanwhileGetsNoName(t *testing.T) {
	s := newSnapshots(t, t.TempDir(), SnapshotOptions{})
	sink, err := s.Create(1, 9, 3, someNodes, 1, nil)
	must(t, err)
	must(t, writeTo(sink, 1, make([]byte, snapshotChunk+1)))
	must(t, os.Truncate(sink.(*snapshotSink).tmp, 0))
	if err := sink.Close(); !errors.Is(err, ErrDamaged) {
		t.Errorf("Close: %v", err)
	}
	if left := files(t, s.dir); len(left) > 0 {
		t.Errorf("%q is left", left)
	}
}

// TestAChunkOfAnotherSnapshotIsNoticed puts a chunk of the same place and length
// into a file.
func TestAChunkOfAnotherSnapshotIsNoticed(t *testing.T) {
	s := newSnapshots(t, t.TempDir(), SnapshotOptions{})
	file := func(index uint64) (*snapshotReader, []byte) {
		n, err := parseSnapshotName(writeSnapshot(t, s, index, 3*snapshotChunk))
		must(t, err)
		r, err := openSnapshot(s.path(n), n)
		must(t, err)
		must(t, r.Close())
		b, err := os.ReadFile(r.path)
		must(t, err)
		return r, b
	}
	ra, a := file(1)
	rb, b := file(2)
	from, to := ra.values[1], rb.values[1]
	own := bytes.Clone(b)
	copy(b[to.Offset:], a[from.Offset:][:from.Size])
	must(t, os.WriteFile(rb.path, b, 0o600))
	if _, got, err := readSnapshot(s, rb.head.name.String()); !errors.Is(err, ErrDamaged) || len(got) != snapshotChunk || !strings.Contains(err.Error(), "of another snapshot") {
		t.Errorf("%d bytes are read, %v", len(got), err)
	}
	// And one of the same, elsewhere.
	copy(own[to.Offset:], own[rb.values[2].Offset:][:to.Size])
	must(t, os.WriteFile(rb.path, own, 0o600))
	if _, got, err := readSnapshot(s, rb.head.name.String()); !errors.Is(err, ErrDamaged) || len(got) != snapshotChunk {
		t.Errorf("%d bytes are read, %v", len(got), err)
	}
}

// TestTheWholeIsCheckedBeforeItsLastByte: who reads as many bytes as there are,
// and not up to the end of the file, must not miss that they are wrong.
func TestTheWholeIsCheckedBeforeItsLastByte(t *testing.T) {
	s := newSnapshots(t, t.TempDir(), SnapshotOptions{})
	n, err := parseSnapshotName(writeSnapshot(t, s, 2, 2*snapshotChunk))
	must(t, err)
	r, err := openSnapshot(s.path(n), n)
	must(t, err)
	defer r.Close()
	r.head.sum++
	got, err := io.ReadFull(r, make([]byte, 2*snapshotChunk))
	if got != snapshotChunk || !errors.Is(err, ErrDamaged) {
		t.Errorf("%d bytes, %v", got, err)
	}
}

func TestASnapshotUnderAnothersNameIsRefused(t *testing.T) {
	s := newSnapshots(t, t.TempDir(), SnapshotOptions{})
	n, err := parseSnapshotName(writeSnapshot(t, s, 2, 100))
	must(t, err)
	other := n
	other.index = 900
	must(t, os.Rename(s.path(n), s.path(other)))
	if _, _, err := s.Open(other.String()); !errors.Is(err, ErrDamaged) {
		t.Error(err)
	}
	for _, id := range []string{"", "..", "../" + other.String(), n.String() + "0", strings.ToUpper("00000000000000aa-0000000000000001-0000000000000001")} {
		if _, _, err := s.Open(id); !errors.Is(err, errSnapshotName) {
			t.Errorf("%q: %v", id, err)
		}
	}
}

func TestAHeadIsReadAsItWasWrittenOrRefused(t *testing.T) {
	h := snapshotHead{name: snapshotName{1, 2, 3}, conf: someNodes}
	b := h.append(nil)
	if got, err := parseSnapshotHead(b); err != nil || fmt.Sprint(*got) != fmt.Sprint(h) {
		t.Errorf("%+v, %v", got, err)
	}
	for i := range b {
		for _, wrong := range []byte{b[i] ^ 1, b[i] ^ 0x80} {
			c := bytes.Clone(b)
			c[i] = wrong
			if _, err := parseSnapshotHead(c); !errors.Is(err, ErrDamaged) {
				t.Errorf("byte %d is wrong: %v", i, err)
			}
		}
		if _, err := parseSnapshotHead(b[:i]); !errors.Is(err, ErrDamaged) {
			t.Errorf("cut to %d bytes: %v", i, err)
		}
	}
	order.PutUint32(b[12:], snapshotFormat+1)
	order.PutUint32(b[8:], checksum(b[12:]))
	_, err := parseSnapshotHead(b)
	if err = snapshotKind.refuse("x", err); !errors.Is(err, ErrFormat) || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "use the version") {
		t.Error(err)
	}
	long := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(strings.Repeat("x", 256))}}}
	if _, err := newSnapshots(t, t.TempDir(), SnapshotOptions{}).Create(1, 1, 1, long, 1, nil); err == nil {
		t.Error("an ID that does not fit is cut short")
	}
}

func FuzzSnapshotHead(f *testing.F) {
	h := snapshotHead{name: snapshotName{1, 2, 3}, conf: someNodes}
	f.Add(h.append(nil))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= 16 {
			copy(b, snapshotMagic[:])
			order.PutUint32(b[8:], checksum(b[12:])) // so that all comes to be parsed
		}
		if h, err := parseSnapshotHead(b); err == nil && !bytes.Equal(h.append(nil), b) {
			t.Fatalf("%x is read as %+v", b, h)
		}
	})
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
