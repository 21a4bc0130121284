package engine

import (
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// benchmarkHot decides again and again on a few keys, a millisecond of the keyspace's
// time for each thousand decisions, as a busy server does.
func benchmarkHot(b *testing.B, decide func(tx *Tx, key []byte)) {
	ks := newKeyspace(b, Options{Track: true})
	keys := make([][]byte, 1000)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "user:%09d", i)
	}
	var tx Tx
	run := func(n int) {
		for i := range n {
			ks.BeginInto(&tx, t0+int64(i)*1000)
			decide(&tx, keys[i%len(keys)])
			tx.End()
		}
	}
	run(4 * len(keys)) // makes the keys, and bans those that are to be
	b.ReportAllocs()
	b.ResetTimer()
	run(b.N)
}

// BenchmarkThrottle is what every other decision is compared with.
func BenchmarkThrottle(b *testing.B) {
	l := still(1 << 40)
	benchmarkHot(b, func(tx *Tx, key []byte) { _, _ = tx.Throttle(key, l, 1, limit.Consume) })
}

func BenchmarkThrottleRefused(b *testing.B) {
	l := still(1)
	benchmarkHot(b, func(tx *Tx, key []byte) { _, _ = tx.Throttle(key, l, 1, limit.Consume) })
}

// BenchmarkLimit is the same decisions under policies. A banned key's refusal has to
// cost less than any other decision under a policy that bans.
func BenchmarkLimit(b *testing.B) {
	plain := policy.Policy{Name: "p", Kind: limit.KindBucket, Limit: still(1 << 40).Params(), Scale: 100}
	few := plain
	few.Limit = still(1).Params()
	never := policy.Ban{After: limit.MaxUnits, Within: 1000 * second, For: 1000 * second}
	watched, refused, banned := plain, few, few
	watched.Ban, refused.Ban, banned.Ban = never, never, never
	banned.Ban.After = 1
	window := policy.Policy{Name: "p", Kind: limit.KindFixed, Limit: limit.Params{A: 1 << 40, C: 24 * 3600 * second}, Scale: 100}
	for _, c := range []struct {
		name string
		p    policy.Policy
	}{{"allowed", plain}, {"refused", few}, {"ban-allowed", watched}, {"ban-refused", refused}, {"ban-banned", banned}, {"window", window}, {"calendar", aDay(1 << 40)}} {
		b.Run(c.name, func(b *testing.B) {
			p := NewPolicy(c.p)
			benchmarkHot(b, func(tx *Tx, key []byte) { _, _ = tx.Limit(&p, key, 1, limit.Consume, nil) })
		})
	}
}

// BenchmarkOverrides is a decision under a policy of which many other keys have an override, and on
// one that has.
func BenchmarkOverrides(b *testing.B) {
	for _, c := range []struct {
		name string
		from int
	}{{"other-keys", 100_000}, {"blocked", 0}} {
		b.Run(c.name, func(b *testing.B) {
			ks, key := withOverrides(b, 100_000, Options{Track: true})
			keys := make([][]byte, 1000)
			for i := range keys {
				keys[i] = key(c.from + i)
			}
			var tx Tx
			b.ReportAllocs()
			b.ResetTimer()
			for i := range b.N {
				ks.BeginInto(&tx, t0+int64(i)*1000)
				_, _ = tx.Limit(tx.Policy([]byte("api")), keys[i%len(keys)], 1, limit.Consume, nil)
				tx.End()
			}
		})
	}
}

// BenchmarkReceipts is a leader's work for requests with new IDs, on one key that has so many live receipts.
func BenchmarkReceipts(b *testing.B) {
	const batch, apart = 16, 1000 // requests, ns
	for _, live := range []int64{100, 100_000, 1_000_000} {
		b.Run(fmt.Sprint(live, " live receipts"), func(b *testing.B) {
			ks := newKeyspace(b, Options{})
			p := NewPolicy(policy.Policy{Kind: limit.KindBucket, Limit: limit.Params{A: 1 << 40, B: 1000, C: second}, Scale: 100})
			r := Request{Policy: &p, Key: []byte("tokens:acme"), Cost: 1, ID: make([]byte, 16), TTL: live * apart}
			o, sent, logged, effects := ks.NewOverlay(), int64(0), 0, []byte(nil)
			tx := o.Begin(t0)
			send := func() {
				sent++
				binary.BigEndian.PutUint64(r.ID, uint64(sent))
				if err := tx.Decide(&r, limit.Consume); err != nil || r.Reason != ReasonOK {
					b.Fatal(r.Decision, err)
				}
				if sent%batch != 0 {
					return
				}
				effects = o.Append(effects[:0])
				logged += len(effects)
				if ks.Apply(o.Now(), effects) != nil {
					b.Fatal("the effects do not apply")
				}
				for o.AddCounts(); sent%(1000*batch) == 0 && ks.Sweep(DefaultShards); {
				}
				tx = o.Begin(t0 + sent*apart)
			}
			for range live {
				send()
			}
			filled := ks.ReceiptStats()
			for b.Loop() {
				send()
			}
			b.ReportMetric(float64(logged)/float64(sent), "log-bytes/op")
			b.ReportMetric(float64(filled.Memory)/float64(filled.Stored), "bytes/receipt")
		})
	}
}
