package boltfile

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	bolt "go.etcd.io/bbolt"
)

// listings are the two kinds of files: with a list of free pages, and without.
var listings = []bool{true, false}

// build makes a database with what f does in each of n transactions, and
// returns its bytes and what it holds. The bytes are the same each time.
func build(t *testing.T, n int, lists bool, f func(tx *bolt.Tx, i int)) ([]byte, []string) {
	t.Helper()
	return buildPages(t, n, &bolt.Options{PageSize: 4096, NoFreelistSync: !lists, NoSync: true}, f)
}

func buildPages(t *testing.T, n int, o *bolt.Options, f func(tx *bolt.Tx, i int)) ([]byte, []string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	db, err := bolt.Open(path, 0o600, o)
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if err := db.Update(func(tx *bolt.Tx) error { f(tx, i); return nil }); err != nil {
			t.Fatal(err)
		}
	}
	var want []string
	_ = db.View(func(tx *bolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bolt.Bucket) error {
			return b.ForEach(func(k, v []byte) error {
				want = append(want, entry(name, k, v))
				return nil
			})
		})
	})
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b, want
}

func entry(bucket, key, value []byte) string {
	return fmt.Sprintf("%q %q %d %x", bucket, key, len(value), crc32.ChecksumIEEE(value))
}

// content scans a database whole.
func content(b []byte) ([]string, error) {
	f, err := Open(bytes.NewReader(b), int64(len(b)))
	if err != nil {
		return nil, err
	}
	var got []string
	var buf []byte
	err = f.Scan(func(bucket, key []byte, v Value) error {
		var err error
		if buf, err = f.Read(v, buf); err != nil {
			return err
		}
		got = append(got, entry(bucket, key, buf))
		return nil
	})
	return got, err
}

func must(b *bolt.Bucket, err error) *bolt.Bucket {
	if err != nil {
		panic(err)
	}
	return b
}

// shapes are transactions that make files of all kinds.
var shapes = map[string]func(tx *bolt.Tx, i int){
	"small": func(tx *bolt.Tx, i int) {
		b := must(tx.CreateBucketIfNotExists([]byte("one")))
		_ = b.Put([]byte{byte(i)}, []byte("value"))
	},
	"many keys": func(tx *bolt.Tx, i int) {
		b := must(tx.CreateBucketIfNotExists([]byte("many")))
		for j := range 100 {
			_ = b.Put(fmt.Appendf(nil, "%08d", (i*100+j)*7919%5000), make([]byte, j))
		}
	},
	"large values": func(tx *bolt.Tx, i int) {
		b := must(tx.CreateBucketIfNotExists(fmt.Appendf(nil, "bucket%d", i%3)))
		_ = b.Put(fmt.Appendf(nil, "%04d", i), bytes.Repeat([]byte{byte(i)}, 1000*i))
	},
	"huge value": func(tx *bolt.Tx, i int) {
		b := must(tx.CreateBucketIfNotExists([]byte("huge")))
		_ = b.Put(fmt.Appendf(nil, "%d", i), bytes.Repeat([]byte{byte(i)}, 100_000))
	},
	"deletes": func(tx *bolt.Tx, i int) {
		b := must(tx.CreateBucketIfNotExists(fmt.Appendf(nil, "b%02d", i%7)))
		for j := range 50 {
			_ = b.Put(fmt.Appendf(nil, "%04d", i*j%300), make([]byte, 100))
			_ = b.Delete(fmt.Appendf(nil, "%04d", i*j%77))
		}
		if i%5 == 4 {
			_ = tx.DeleteBucket(fmt.Appendf(nil, "b%02d", (i+3)%7))
		}
	},
	"many buckets": func(tx *bolt.Tx, i int) {
		for j := range 30 {
			b := must(tx.CreateBucketIfNotExists(fmt.Appendf(nil, "bucket number %05d", i*30+j)))
			_ = b.Put([]byte("k"), make([]byte, j*20))
		}
	},
}

func TestScanReadsWhatBoltWrote(t *testing.T) { compareScanWithBolt(t, 1, 2, 3, 10) }

func compareScanWithBolt(t *testing.T, transactions ...int) {
	for name, f := range shapes {
		for _, n := range transactions {
			for _, lists := range listings {
				b, want := build(t, n, lists, f)
				got, err := content(b)
				if err != nil {
					t.Fatalf("%s, %d transactions: %v", name, n, err)
				}
				if fmt.Sprint(got) != fmt.Sprint(want) {
					t.Fatalf("%s, %d transactions: read %d entries, bolt has %d", name, n, len(got), len(want))
				}
				if f := opened(t, b); f.ListsFree() != lists {
					t.Fatalf("%s, %d transactions: a list of free pages is %v, want %v", name, n, f.ListsFree(), lists)
				}
			}
		}
	}
}

// opened opens a database that is whole.
func opened(t *testing.T, b []byte) *File {
	t.Helper()
	f, err := Open(bytes.NewReader(b), int64(len(b)))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// opens fails if bolt cannot open a file to write that a scan has passed, or
// then writes one that does not pass.
func opens(t *testing.T, b []byte, lists bool) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoFreelistSync: !lists, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	err = db.Update(func(tx *bolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists([]byte("zzz"))
		if err != nil {
			return err
		}
		return b.Put([]byte("k"), make([]byte, 20_000))
	})
	if err != nil {
		t.Fatal(err)
	}
	after, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := content(after); err != nil {
		t.Fatalf("after another transaction: %v", err)
	}
}

func TestBothMetaPagesMustBeWhole(t *testing.T) {
	b, _ := build(t, 3, true, shapes["small"])
	for _, page := range []int{0, 4096} {
		for at := page; at < page+headerSize+metaSize; at++ {
			if at%4096 >= 10 && at%4096 < headerSize {
				continue // count and overflow mean nothing here
			}
			b[at] ^= 4
			if _, err := Open(bytes.NewReader(b), int64(len(b))); !errors.Is(err, ErrDamaged) {
				t.Fatalf("byte %d of a meta page flipped: %v", at, err)
			}
			b[at] ^= 4
		}
	}
}

func TestOtherFilesAreNotBolt(t *testing.T) {
	for _, b := range [][]byte{nil, {1}, []byte("REDIS0011"), make([]byte, 4096), make([]byte, 65536), bytes.Repeat([]byte("text\n"), 5000)} {
		if _, err := Open(bytes.NewReader(b), int64(len(b))); !errors.Is(err, ErrNotBolt) {
			t.Fatalf("%d bytes of something else: %v", len(b), err)
		}
	}
}

func TestACycleIsNoticed(t *testing.T) {
	b, _ := build(t, 60, true, shapes["many keys"])
	f := opened(t, b)
	root := rootOf(f, b)
	p := b[root*4096:]
	if native.Uint16(p[8:]) != flagBranch || native.Uint16(p[10:]) < 3 {
		t.Fatal("the tree is too small for the test")
	}
	first, second := p[headerSize+8:headerSize+16], p[headerSize+elementSize+8:headerSize+elementSize+16]
	was := bytes.Clone(first)
	for name, other := range map[string]uint64{
		"itself": root, "the root bucket": f.root, "its sibling": native.Uint64(second),
		"a meta page": 1, "beyond the end": f.pages, "far beyond": 1 << 60,
	} {
		native.PutUint64(first, other)
		if _, err := content(b); !errors.Is(err, ErrDamaged) {
			t.Errorf("a branch that refers to %s: %v", name, err)
		}
	}
	copy(first, was)
	if _, err := content(b); err != nil {
		t.Fatal(err)
	}
}

func TestAnInlineBucketCountsTowardsTheDepthLimit(t *testing.T) {
	b, _ := build(t, 1, true, shapes["small"])
	f := opened(t, b)
	for depth, want := range map[int]error{2*maxDepth - 2: nil, 2*maxDepth - 1: ErrDamaged} {
		s := scanner{f: f, used: make([]uint64, f.pages/64+1), visit: func(_, _ []byte, _ Value) error { return nil }}
		if err := s.walkTree(f.root, depth); !errors.Is(err, want) {
			t.Errorf("an inline bucket in a leaf at depth %d: %v, want %v", depth, err, want)
		}
	}
}

func TestElementsOutOfPlaceAreNoticed(t *testing.T) {
	// Two buckets of several pages.
	b, _ := build(t, 40, true, func(tx *bolt.Tx, i int) {
		for _, name := range []string{"aa", "bb"} {
			k := must(tx.CreateBucketIfNotExists([]byte(name)))
			for j := range 10 {
				_ = k.Put(fmt.Appendf(nil, "%s%06d", name, i*10+j), make([]byte, 50))
			}
		}
	})
	f := opened(t, b)
	root := b[f.root*4096:]
	second := headerSize + elementSize // the element of the second bucket
	value := second + int(native.Uint32(root[second+4:])) + int(native.Uint32(root[second+8:]))
	branch := b[rootOf(f, b)*4096:]
	leaf := b[native.Uint64(branch[headerSize+8:])*4096:]
	n := int(native.Uint16(leaf[10:]))
	last := headerSize + (n-1)*elementSize
	for name, change := range map[string]func(){
		"two buckets on the same pages": func() { native.PutUint64(root[value:], rootOf(f, b)) },
		"a key without bytes":           func() { native.PutUint32(leaf[headerSize+8:], 0) },
		"a key too long":                func() { native.PutUint32(leaf[headerSize+8:], maxKey+1) },
		"a key beyond its branch":       func() { leaf[last+int(native.Uint32(leaf[last+4:]))] = 'z' },
		"a key before its branch":       func() { leaf[headerSize+int(native.Uint32(leaf[headerSize+4:]))] = '!' },
		"a bucket in a bucket":          func() { native.PutUint32(leaf[headerSize:], 1) },
		"a value in the root":           func() { native.PutUint32(root[headerSize:], 0) },
	} {
		whole := bytes.Clone(b)
		change()
		if _, err := content(b); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
		copy(b, whole)
	}
	if _, err := content(b); err != nil {
		t.Fatal(err)
	}
}

// rootOf is the root page of the first bucket.
func rootOf(f *File, b []byte) uint64 {
	p := b[f.root*4096:]
	at := headerSize + int(native.Uint32(p[headerSize+4:])) + int(native.Uint32(p[headerSize+8:]))
	return native.Uint64(p[at:])
}

func FuzzScan(f *testing.F) {
	path := filepath.Join(f.TempDir(), "db")
	db, err := bolt.Open(path, 0o600, &bolt.Options{PageSize: 4096, NoSync: true})
	if err != nil {
		f.Fatal(err)
	}
	for i := range 4 {
		_ = db.Update(func(tx *bolt.Tx) error { shapes["deletes"](tx, i); return nil })
	}
	db.Close()
	b, err := os.ReadFile(path)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(0, []byte{1})
	f.Add(8192, []byte{2, 0, 0, 0})
	f.Add(4096*3+16, []byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, at int, patch []byte) {
		c := bytes.Clone(b)
		if at < 0 || at >= len(c) {
			return
		}
		copy(c[at:], patch)
		_, _ = content(c)
	})
}
