package boltfile

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	bolt "go.etcd.io/bbolt"
)

func newFile(t *testing.T) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// Trees of one, two and three levels, with values that end before, at and after the end of a page.
func TestBboltAndScanReadWhatWasBuilt(t *testing.T) {
	const fits = defaultPageSize - LeafOverhead - maxKey
	sizes := []int{0, fits - 1, fits, fits + 1, 1}
	for _, n := range []int{1, 2, fanout, fanout + 1, 2*fanout + 2} {
		f := newFile(t)
		b := NewBuilder(f)
		var want []string
		for i := range n {
			key, value := fmt.Appendf(nil, "%0*d", maxKey, i), bytes.Repeat([]byte{byte(i)}, sizes[i%len(sizes)])
			if err := b.Add(key, value); err != nil {
				t.Fatal(err)
			}
			want = append(want, entry([]byte("b"), key, value))
		}
		if err := b.Finish("b"); err != nil {
			t.Fatal(err)
		}
		file, err := os.ReadFile(f.Name())
		if err != nil {
			t.Fatal(err)
		}
		if got, err := content(file); err != nil || !slices.Equal(got, want) {
			t.Errorf("%d values: Scan finds %d, %v", n, len(got), err)
		}
		if got := readWithBbolt(t, f.Name()); !slices.Equal(got, want) {
			t.Errorf("%d values: bbolt finds %d", n, len(got))
		}
	}
}

// readWithBbolt checks a database, and looks each key of its bucket "b" up from the root.
func readWithBbolt(t *testing.T, path string) (entries []string) {
	t.Helper()
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true, PreLoadFreelist: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	err = db.View(func(tx *bolt.Tx) error {
		for err := range tx.Check() {
			t.Error(err)
		}
		b := tx.Bucket([]byte("b"))
		return b.ForEach(func(key, _ []byte) error {
			entries = append(entries, entry([]byte("b"), key, b.Get(key)))
			return nil
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return entries
}

func TestBuilderRejectsWhatScanWould(t *testing.T) {
	b := NewBuilder(newFile(t))
	if b.Finish("b") == nil {
		t.Error("a bucket without values was written")
	}
	if err := b.Add([]byte("m"), nil); err != nil {
		t.Fatal(err)
	}
	for _, key := range [][]byte{nil, []byte("a"), []byte("m"), bytes.Repeat([]byte("z"), maxKey+1)} {
		if b.Add(key, nil) == nil {
			t.Errorf("the key %q was accepted", key)
		}
	}
}
