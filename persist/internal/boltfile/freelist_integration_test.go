//go:build integration && !race

package boltfile

import (
	"errors"
	"fmt"
	"testing"

	bolt "go.etcd.io/bbolt"
)

// TestALongListIsRead has more free pages than a page's count can say, on a
// list of many pages, each of which must be looked at.
func TestALongListIsRead(t *testing.T) {
	const size, pages = 1024, 66_000
	b, want := buildPages(t, 3, &bolt.Options{PageSize: size, NoSync: true}, func(tx *bolt.Tx, i int) {
		switch i {
		case 0:
			k := must(tx.CreateBucketIfNotExists([]byte("gone")))
			for j := range 10 {
				_ = k.Put([]byte{byte(j)}, make([]byte, pages/10*size))
			}
		case 1:
			_ = tx.DeleteBucket([]byte("gone"))
		case 2:
			_ = must(tx.CreateBucketIfNotExists([]byte("small"))).Put([]byte("k"), []byte("v"))
		}
	})
	f := opened(t, b)
	if f.free.count < longList || f.free.pageCount < 100 {
		t.Fatalf("%d numbers on %d pages are too few for the test", f.free.count, f.free.pageCount)
	}
	if got, err := content(b); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("read %v, %v", got, err)
	}
	for _, i := range []uint64{0, 1, 8191, 8192, 8193, f.free.count / 2, f.free.count - 1} {
		id := b[uint64(f.free.off)+i*8:]
		was := native.Uint64(id)
		native.PutUint64(id, f.pages)
		if _, err := content(b); !errors.Is(err, ErrDamaged) {
			t.Errorf("number %d of the list is wrong: %v", i, err)
		}
		native.PutUint64(id, was)
	}
}
