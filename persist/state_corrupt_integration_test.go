//go:build integration && !race

package persist

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

// TestADamagedFileIsRefusedOrRight flips bytes all over a state file, most of them
// where the structure of its pages is, and cuts it short: it loads exactly what was
// saved, or is refused; never anything else, and it is never written to.
func TestADamagedFileIsRefusedOrRight(t *testing.T) { damageFile(t, 5, 211) }

// damageFile damages one in headEvery bytes at the start of each page, and one in every of all bytes.
func damageFile(t *testing.T, headEvery, every int) {
	t.Parallel()
	dir, want := sample(t)
	path := filepath.Join(dir, FileName)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	damagedPath := filepath.Join(t.TempDir(), FileName)
	if err := os.WriteFile(damagedPath, b, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(damagedPath, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	put := func(at int, v []byte) {
		if _, err := f.WriteAt(v, int64(at)); err != nil {
			t.Fatal(err)
		}
	}
	right, wrong := 0, 0
	try := func(what string, at int) {
		got, err := loads(t, damagedPath)
		switch {
		case err != nil && refused(err, damagedPath):
			wrong++
		case err != nil:
			t.Fatalf("%s at %d: not a refusal: %v", what, at, err)
		case got != want:
			t.Fatalf("%s at %d: loaded something else", what, at)
		default:
			right++
		}
	}
	for at := range b {
		if (at%pageSize < 48 && at%headEvery == 0) || at%every == 0 {
			put(at, []byte{b[at] ^ byte(1<<(at%8))})
			try("a bit flipped", at)
			if at%3 == 0 {
				put(at, []byte{^b[at]})
				try("a byte inverted", at)
			}
			put(at, b[at:at+1])
		}
	}
	// Pages that are lost, or come from elsewhere in the file.
	n := len(b) / pageSize
	for i := range n {
		at := i * pageSize
		put(at, make([]byte, pageSize))
		try("a page of zeros", at)
		for _, j := range []int{0, 1, (i + 1) % n, (i + 7) % n} {
			put(at, b[j*pageSize:(j+1)*pageSize])
			try("a page from elsewhere", at)
		}
		put(at, b[at:at+pageSize])
	}
	try("nothing", 0)
	for size := len(b) - 1; size > 0; size -= 1 + size/60 {
		if err := f.Truncate(int64(size)); err != nil {
			t.Fatal(err)
		}
		try("cut short", size)
	}
	t.Logf("%d bytes: %d refused, %d right", len(b), wrong, right)
	if wrong < 500 || right < 1 {
		t.Fatal("the damage was not noticed, or the file has nothing in it")
	}
}

// TestADamagedLogIsRefusedOrRight flips bytes and cuts the file short.
func TestADamagedLogIsRefusedOrRight(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), LogFileName)
	l := newLog(t, path, LogOptions{})
	want := map[uint64]*raft.Log{}
	for i := range uint64(40) {
		e := entry(i+1, 1+i/10, []int{20, 700, 5000}[i%3])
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
			b[rng.IntN(len(b)/pageSize)*pageSize+rng.IntN(96)] ^= byte(1 + rng.IntN(255))
		default:
			b[rng.IntN(len(b))] ^= byte(1 + rng.IntN(255))
		}
		must(t, os.WriteFile(path, b, 0o600))
		l, err := OpenLog(path, LogOptions{})
		if err != nil {
			if (!errors.Is(err, ErrDamaged) && !errors.Is(err, ErrForeign)) || !refused(err, path) {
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

func TestReadStateRefusesDamage(t *testing.T) {
	dir, want := sample(t)
	path := filepath.Join(dir, FileName)
	whole, err := os.ReadFile(path)
	must(t, err)
	rng := rand.New(rand.NewPCG(3, 4))
	bad := 0
	for i := range 400 {
		b := bytes.Clone(whole)
		b[rng.IntN(len(b))] ^= byte(1 + rng.IntN(255))
		must(t, os.WriteFile(path, b, 0o600))
		if got, err := readState(t, dir); err == nil && got != want {
			t.Fatalf("round %d: another state is given", i)
		} else if err != nil {
			bad++
			if (!errors.Is(err, ErrDamaged) && !errors.Is(err, ErrForeign)) || !refused(err, path) {
				t.Fatalf("round %d: %v", i, err)
			}
		}
	}
	if bad < 10 {
		t.Errorf("%d rounds of 400 did damage", bad)
	}
}
