package snapshot

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// TestAChunkOfAnotherSnapshotIsNoticed puts a chunk of the same place and length
// into a file.
func TestAChunkOfAnotherSnapshotIsNoticed(t *testing.T) {
	s := newStore(t, t.TempDir(), Options{})
	file := func(index uint64) (*fileReader, []byte) {
		n, err := parseName(disktest.WriteSnapshot(t, s, index, 3*chunkPayload))
		must(t, err)
		r, err := openFile(s.path(n), n)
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
	if _, got, err := disktest.ReadSnapshot(s, rb.header.name.String()); !errors.Is(err, fileerr.ErrDamaged) || len(got) != chunkPayload || !strings.Contains(err.Error(), "of another snapshot") {
		t.Errorf("%d bytes are read, %v", len(got), err)
	}
	// And one of the same, elsewhere.
	copy(own[to.Offset:], own[rb.values[2].Offset:][:to.Size])
	must(t, os.WriteFile(rb.path, own, 0o600))
	if _, got, err := disktest.ReadSnapshot(s, rb.header.name.String()); !errors.Is(err, fileerr.ErrDamaged) || len(got) != chunkPayload {
		t.Errorf("%d bytes are read, %v", len(got), err)
	}
}

// TestTheWholeIsCheckedBeforeItsLastByte: who reads as many bytes as there are,
// and not up to the end of the file, must not miss that they are wrong.
func TestTheWholeIsCheckedBeforeItsLastByte(t *testing.T) {
	s := newStore(t, t.TempDir(), Options{})
	n, err := parseName(disktest.WriteSnapshot(t, s, 2, 2*chunkPayload))
	must(t, err)
	r, err := openFile(s.path(n), n)
	must(t, err)
	defer r.Close()
	r.header.sum++
	got, err := io.ReadFull(r, make([]byte, 2*chunkPayload))
	if got != chunkPayload || !errors.Is(err, fileerr.ErrDamaged) {
		t.Errorf("%d bytes, %v", got, err)
	}
}

func TestASnapshotUnderAnothersNameIsRefused(t *testing.T) {
	s := newStore(t, t.TempDir(), Options{})
	n, err := parseName(disktest.WriteSnapshot(t, s, 2, 100))
	must(t, err)
	other := n
	other.index = 900
	must(t, os.Rename(s.path(n), s.path(other)))
	if _, _, err := s.Open(other.String()); !errors.Is(err, fileerr.ErrDamaged) {
		t.Error(err)
	}
	for _, id := range []string{"", "..", "../" + other.String(), n.String() + "0", strings.ToUpper("00000000000000aa-0000000000000001-0000000000000001")} {
		if _, _, err := s.Open(id); !errors.Is(err, errName) {
			t.Errorf("%q: %v", id, err)
		}
	}
}
