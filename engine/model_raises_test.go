//go:build !race

package engine

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// A raise must give the same limit whether the limits beneath it were set before or after it. One key therefore gets
// its raises first and then sees a series of edits, and another gets the same raises after the last edit.
func TestARaiseFollowsTheLimitBeneathIt(t *testing.T) {
	shapes := []string{"token-bucket %[1]d %[1]d/h", "fixed-window %d 1h", "sliding-log %d 1h", "calendar-window %d month", "concurrency %d 1m"}
	keys := [][2]string{{"early", "late"}, {"10.0.0.1", "10.0.0.2"}, {"ip=2001:db8:0:1::/64", "ip=2001:db8:0:2::/64"}}
	senders := [][2]string{{"192.0.2.1", "192.0.2.1"}, {"10.0.0.1", "10.0.0.2"}, {"2001:db8:0:1::1", "2001:db8:0:2::1"}}
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 3))
		kind := r.IntN(len(keys))
		factor, addition := 2+r.Int64N(5), 1+r.Int64N(50)
		at(newKeyspace(t, Options{Shards: 1}), t0, func(tx *Tx) {
			push := func(l Layers, words string) {
				o, _, wrong := parseOverride(tx.Policy(proName), words)
				o.Until = Forever
				if err := l.Push(o, true); wrong != nil || err != nil {
					t.Fatalf("seed %d, %s: %v, %v", seed, words, wrong, err)
				}
			}
			raise := func(key string) {
				for _, words := range []string{fmt.Sprint("x", factor), fmt.Sprint("+", addition)} {
					push(LayersOf(tx, tx.Policy(proName), NamedKey(nil, proName, []byte(key))), words)
				}
			}
			define(t, tx, fmt.Sprintf(shapes[r.IntN(len(shapes))], 100))
			raise(keys[kind][0])

			beneath := 1 + r.Int64N(200)
			define(t, tx, fmt.Sprintf(shapes[r.IntN(len(shapes))], beneath))
			if kind > 0 && r.IntN(2) == 0 {
				beneath = 1 + r.Int64N(200)
				own := Override{Rule: policy.OtherLimit, Limit: tx.Policy(proName).Limit, Until: Forever}
				own.Limit.A = beneath
				for _, n := range []string{"10.0.0.0/8", "2001:db8::/32"} {
					if err := NetworkLayersOf(tx, tx.Policy(proName), netip.MustParsePrefix(n)).Push(own, true); err != nil {
						t.Fatal(err)
					}
				}
			}
			raise(keys[kind][1])

			for i, key := range keys[kind] {
				p, sender := *tx.Policy(proName), netip.MustParseAddr(senders[kind][i])
				p.From = netip.PrefixFrom(sender, sender.BitLen())
				d, err := tx.Limit(&p, NamedKey(nil, proName, []byte(key)), 1, limit.Peek, nil)
				if want := beneath*factor + addition; err != nil || d.Limit != want {
					t.Errorf("seed %d: %s has the limit %d (%v) under %v, want %d", seed, key, d.Limit, err, p.Words(), want)
				}
			}
		})
	}
}
