//go:build integration && !race

package boltfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	bolt "go.etcd.io/bbolt"
)

// One goroutine reads one damaged file after another: the race detector would find
// nothing, and take minutes.

// TestDamageIsAnError flips bytes and cuts files short, the same ones in each
// run. Values are not checked here, so a flip may go unnoticed in them, but the
// structure must be whole enough for bolt to open the file to write, and
// nothing may panic or hang.
func TestDamageIsAnError(t *testing.T) { damageAll(t, 13) }

// damageAll tries one in sample of the places whose damage may go unnoticed.
func damageAll(t *testing.T, sample int) {
	for i, name := range slices.Sorted(maps.Keys(shapes)) {
		for j, lists := range listings {
			damage(t, fmt.Sprintf("%s, list %v", name, lists), lists, shapes[name], sample, rand.New(rand.NewPCG(uint64(i), uint64(j))))
		}
	}
}

// TestALostElementIsNoticed: a count that is too small would drop the last keys of
// a page without a trace.
func TestALostElementIsNoticed(t *testing.T) {
	for _, name := range []string{"many keys", "large values", "many buckets"} {
		b, _ := build(t, 12, false, shapes[name])
		f := opened(t, b)
		want, _ := content(b)
		pages := 0
		for id := uint64(2); id < f.pages; id++ {
			page := b[id*uint64(f.pageSize):]
			if flags := native.Uint16(page[8:]); native.Uint64(page) != id || (flags != flagLeaf && flags != flagBranch) {
				continue
			}
			count := native.Uint16(page[10:])
			for _, wrong := range []uint16{count - 1, count / 2, 0} {
				if wrong >= count {
					continue
				}
				c := bytes.Clone(b)
				native.PutUint16(c[id*uint64(f.pageSize)+10:], wrong)
				got, err := content(c)
				switch {
				case errors.Is(err, ErrDamaged):
					pages++
				case err != nil || len(got) != len(want):
					// Only a page that is in no tree may say what it likes, and one
					// that says it is empty.
					if wrong > 0 {
						t.Fatalf("%s: page %d with %d of %d elements: %d keys of %d, %v", name, id, wrong, count, len(got), len(want), err)
					}
				}
			}
		}
		if pages == 0 {
			t.Errorf("%s: no page was tried", name)
		}
	}
}

func damage(t *testing.T, name string, lists bool, shape func(tx *bolt.Tx, i int), sample int, rng *rand.Rand) {
	b, want := build(t, 12, lists, shape)
	f := opened(t, b)
	ok, bad := 0, 0
	try := func(b []byte) error {
		got, err := content(b)
		switch {
		case err == nil:
			ok++
			if len(got) > len(want) {
				t.Fatalf("%s: %d entries, of %d", name, len(got), len(want))
			}
			if ok%40 == 0 {
				opens(t, b, lists)
			}
		case errors.Is(err, ErrDamaged), errors.Is(err, ErrNotBolt), errors.Is(err, io.EOF):
			bad++
		default:
			t.Fatalf("%s: error of another kind: %v", name, err)
		}
		return err
	}
	// What must be noticed: a page of the tree, or the list, that is not what
	// its header says, and a file that is shorter than what is in use of it.
	heads := []uint64{f.root}
	if lists {
		heads = append(heads, f.freelist)
	}
	for _, id := range heads {
		for at := id * 4096; at < id*4096+10; at++ {
			was := b[at]
			b[at] ^= byte(1 + rng.IntN(255))
			if try(b) == nil {
				t.Fatalf("%s: a change of byte %d of page %d was not noticed", name, at%4096, id)
			}
			b[at] = was
		}
	}
	for range 50 {
		n := rng.Int64N(f.Used())
		if try(b[:n:n]) == nil {
			t.Fatalf("%s: cut from %d bytes to %d, and it was not noticed", name, f.Used(), n)
		}
	}
	// What may be in a value: the first bytes of every page and some of the
	// others, about 1,000 places a file, of which one in sample is tried.
	step := 1 + len(b)/100_000
	for at := rng.IntN(step); at < len(b); at += step {
		if (at%4096 > 64 && rng.IntN(1+len(b)/step/300) > 0) || rng.IntN(sample) > 0 {
			continue
		}
		was := b[at]
		b[at] ^= byte(1 + rng.IntN(255))
		_ = try(b)
		b[at] = was
	}
	if _, err := content(b); err != nil {
		t.Fatalf("%s: not as it was at the end: %v", name, err)
	}
	t.Logf("%s: %d damaged files noticed, %d read", name, bad, ok)
}
