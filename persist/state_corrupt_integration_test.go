//go:build integration && !race

package persist

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/disktest"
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
		case err != nil && disktest.IsRejection(err, damagedPath):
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
		if (at%boltdb.PageSize < 48 && at%headEvery == 0) || at%every == 0 {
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
	n := len(b) / boltdb.PageSize
	for i := range n {
		at := i * boltdb.PageSize
		put(at, make([]byte, boltdb.PageSize))
		try("a page of zeros", at)
		for _, j := range []int{0, 1, (i + 1) % n, (i + 7) % n} {
			put(at, b[j*boltdb.PageSize:(j+1)*boltdb.PageSize])
			try("a page from elsewhere", at)
		}
		put(at, b[at:at+boltdb.PageSize])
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
			if (!errors.Is(err, ErrDamaged) && !errors.Is(err, ErrForeign)) || !disktest.IsRejection(err, path) {
				t.Fatalf("round %d: %v", i, err)
			}
		}
	}
	if bad < 10 {
		t.Errorf("%d rounds of 400 did damage", bad)
	}
}
