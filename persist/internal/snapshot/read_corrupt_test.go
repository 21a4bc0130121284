//go:build !race

package snapshot

import (
	"bytes"
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// One goroutine reads one damaged file after another: the race detector would find
// nothing, and take minutes.

// TestADamagedSnapshotIsNeverAccepted flips bytes and cuts the file short.
func TestADamagedSnapshotIsNeverAccepted(t *testing.T) { corruptSnapshot(t, 40) }

func corruptSnapshot(t *testing.T, rounds int) {
	t.Parallel()
	var log bytes.Buffer
	s := newStore(t, t.TempDir(), Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	disktest.WriteSnapshot(t, s, 3, 100)
	id := disktest.WriteSnapshot(t, s, 7, 3*chunkPayload+100)
	n, err := parseName(id)
	must(t, err)
	path := s.path(n)
	whole, err := os.ReadFile(path)
	must(t, err)
	want := disktest.RandomBytes(7, 3*chunkPayload+100)
	rng := rand.New(rand.NewPCG(1, 2))
	accepted, unlisted := 0, 0
	for i := range rounds {
		b := bytes.Clone(whole)
		switch i % 4 {
		case 0:
			b = b[:rng.IntN(len(b))]
		case 1: // where the structure is
			b[rng.IntN(len(b)/boltdb.PageSize)*boltdb.PageSize+rng.IntN(64)] ^= byte(1 + rng.IntN(255))
		default:
			b[rng.IntN(len(b))] ^= byte(1 + rng.IntN(255))
		}
		must(t, os.WriteFile(path, b, 0o600))
		_, got, err := disktest.ReadSnapshot(s, id)
		switch {
		case err == nil && !bytes.Equal(got, want), !bytes.HasPrefix(want, got):
			t.Fatalf("round %d: another content is given, %v", i, err)
		case err == nil:
			accepted++ // the flip was in what is not used
		case !errors.Is(err, fileerr.ErrDamaged) || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "move it away"):
			t.Fatalf("round %d: %v", i, err)
		}
		list, err := s.List()
		must(t, err)
		if len(list) == 1 && list[0].Index == 3 {
			unlisted++
		} else if len(list) != 2 {
			t.Fatalf("round %d: %d are listed", i, len(list))
		}
	}
	if accepted > rounds/2 || unlisted < rounds/8 {
		t.Errorf("%d of %d were accepted and %d not listed: the rounds damage too little", accepted, rounds, unlisted)
	}
	if n := strings.Count(log.String(), "\n"); n != 1 {
		t.Errorf("a damaged snapshot is logged %d times:\n%s", n, log.String())
	}
	// It does not count as one that is kept.
	must(t, os.WriteFile(path, whole[:len(whole)/2], 0o600))
	disktest.WriteSnapshot(t, s, 9, 50)
	list, err := s.List()
	must(t, err)
	if len(list) != 2 || list[0].Index != 9 || list[1].Index != 3 {
		t.Errorf("beside a damaged one %d are listed", len(list))
	}
	disktest.WriteSnapshot(t, s, 10, 50)
	if got := disktest.ListDir(t, s.dir); len(got) != 2 {
		t.Errorf("a damaged snapshot older than all others stays: %q", got)
	}
}
