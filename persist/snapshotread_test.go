package persist

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
)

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
