package engine

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// BenchmarkAtomic decides on several buckets: one after the other with a lock each, which is
// the least that there is to do, with LimitAll, and with Atomic. Each goroutine has keys of its
// own, or all have the same.
func BenchmarkAtomic(b *testing.B) {
	l := still(1 << 40)
	p := NewPolicy(policy.Policy{Kind: limit.KindBucket, Limit: l.Params(), Scale: 100})
	throttle := func(tx *Tx, keys [][]byte) {
		for _, key := range keys {
			_, _ = tx.Throttle(key, l, 1, limit.Consume)
		}
	}
	// Each way makes what a goroutine runs.
	ways := []struct {
		name string
		of   func(ks *Keyspace, keys [][]byte) func()
	}{
		{"one-by-one", func(ks *Keyspace, keys [][]byte) func() {
			tx := new(Tx)
			return func() {
				ks.BeginInto(tx, t0)
				throttle(tx, keys)
				tx.End()
			}
		}},
		{"limitall", func(ks *Keyspace, keys [][]byte) func() {
			tx, all := new(Tx), make([]Request, len(keys))
			for i, key := range keys {
				all[i] = Request{Policy: &p, Key: key, Cost: 1}
			}
			return func() {
				ks.BeginInto(tx, t0)
				_, _ = tx.LimitAll(all)
				tx.End()
			}
		}},
		{"atomic", func(ks *Keyspace, keys [][]byte) func() {
			o := ks.NewOverlay()
			f := func(tx *Tx) bool { throttle(tx, keys); return true }
			return func() { ks.Atomic(o, t0, f) }
		}},
	}
	for _, whose := range []string{"own", "same"} {
		for _, n := range []int{1, 2, 8} {
			for _, way := range ways {
				b.Run(fmt.Sprintf("%s/keys=%d/%s", whose, n, way.name), func(b *testing.B) {
					ks := newKeyspace(b, Options{})
					var goroutines atomic.Int64
					b.ReportAllocs()
					b.RunParallel(func(pb *testing.PB) {
						who := goroutines.Add(1)
						if whose == "same" {
							who = 0
						}
						keys := make([][]byte, n)
						for i := range keys {
							keys[i] = fmt.Appendf(nil, "key:%d:%06d", who, i)
						}
						run := way.of(ks, keys)
						for pb.Next() {
							run()
						}
					})
				})
			}
		}
	}
}
