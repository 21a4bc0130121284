//go:build integration && !race

package raftlog

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// TestADamagedLogIsRefusedOrRight flips bytes and cuts the file short.
func TestADamagedLogIsRefusedOrRight(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), datadir.LogFile)
	l := newLog(t, path, Options{})
	want := map[uint64]*raft.Log{}
	for i := range uint64(40) {
		e := disktest.Entry(i+1, 1+i/10, []int{20, 700, 5000}[i%3])
		want[e.Index] = e
		must(t, l.StoreLog(e))
	}
	must(t, l.SetUint64([]byte("CurrentTerm"), 4))
	must(t, l.Set([]byte("LastVoteCand"), []byte("127.0.0.1:7401")))
	must(t, l.DeleteRange(1, 5))
	for i := range uint64(5) {
		delete(want, i+1)
	}
	must(t, l.Close())
	whole, err := os.ReadFile(path)
	must(t, err)
	rng := rand.New(rand.NewPCG(5, 6))
	accepted, rounds := 0, 600
	for i := range rounds {
		b := bytes.Clone(whole)
		switch i % 4 {
		case 0:
			b = b[:rng.IntN(len(b))]
		case 1, 2: // where the structure is
			b[rng.IntN(len(b)/boltdb.PageSize)*boltdb.PageSize+rng.IntN(96)] ^= byte(1 + rng.IntN(255))
		default:
			b[rng.IntN(len(b))] ^= byte(1 + rng.IntN(255))
		}
		must(t, os.WriteFile(path, b, 0o600))
		l, err := Open(path, Options{})
		if err != nil {
			if (!errors.Is(err, fileerr.ErrDamaged) && !errors.Is(err, fileerr.ErrForeign)) || !disktest.IsRejection(err, path) {
				t.Fatalf("round %d: %v", i, err)
			}
			if now, err := os.ReadFile(path); err != nil || !bytes.Equal(now, b) {
				t.Fatalf("round %d: a log that is refused was written to", i)
			}
			continue
		}
		accepted++
		if len(l.entries) != len(want) {
			t.Fatalf("round %d: %d entries of %d are there", i, len(l.entries), len(want))
		}
		sameLog(t, l, want)
		if term, err := l.GetUint64([]byte("CurrentTerm")); term != 4 || err != nil {
			t.Fatalf("round %d: the term is %d, %v", i, term, err)
		}
		if vote, err := l.Get([]byte("LastVoteCand")); string(vote) != "127.0.0.1:7401" || err != nil {
			t.Fatalf("round %d: the vote is %q, %v", i, vote, err)
		}
		must(t, l.Close())
	}
	if accepted == 0 || accepted > rounds*2/3 {
		t.Errorf("%d of %d were accepted: the rounds damage too little or too much", accepted, rounds)
	}
}
