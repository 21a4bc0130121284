//go:build !race

package engine

import (
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

var networkPolicy = policy.Policy{Name: "api", Kind: limit.KindFixed, Limit: limit.Params{A: 1, C: 3600 * second}, Scale: 100}

// Each network gets a limit of its own, so a decision tells which one applied. The model is a linear search.
func TestTheLongestPrefixWins(t *testing.T) { compareNetworksWithModel(t, 300) }

func compareNetworksWithModel(t *testing.T, steps int64) {
	eachBacking(t, func(t *testing.T, run func(int64, func(*Tx))) {
		r := rand.New(rand.NewPCG(20, 4))
		address := func() netip.Addr { // few bits are set, so that networks overlap
			b := make([]byte, []int{4, 16}[r.IntN(2)])
			b[r.IntN(len(b))] = 1 << r.IntN(8)
			a, _ := netip.AddrFromSlice(b)
			return a
		}
		type entry struct{ limit, until int64 }
		model := map[netip.Prefix][]entry{} // the newest first
		run(t0, func(tx *Tx) { _ = tx.SetPolicy(networkPolicy) })
		for step := range steps {
			now, a := t0+step*second, address()
			run(now, func(tx *Tx) {
				n, e := netip.PrefixFrom(a, r.IntN(a.BitLen()+1)).Masked(), entry{step + 2, now + (1+r.Int64N(100))*second}
				model[n] = append([]entry{e}, model[n]...)
				o := Override{Rule: policy.OtherLimit, Limit: limit.Params{A: e.limit, C: networkPolicy.Limit.C}, Until: e.until}
				if err := tx.SetNetworkOverride(tx.Policy([]byte("api")), n, o); err != nil {
					t.Fatal(err)
				}
				_ = tx.SetPolicy(networkPolicy) // an edit keeps the networks
			})
			a = address()
			other := address()
			limitOf := func(a, b netip.Addr) int64 { // from the narrowest network that contains both
				want, longest := int64(1), -1
				for n, layers := range model {
					for _, e := range layers {
						if e.until > now && n.Contains(a) && n.Contains(b) && n.Bits() > longest {
							want, longest = e.limit, n.Bits()
						}
					}
				}
				return want
			}
			want := limitOf(a, a)
			run(now, func(tx *Tx) {
				p := tx.Policy([]byte("api"))
				from := *p
				from.From = netip.PrefixFrom(a, a.BitLen())
				d, err := tx.Limit(p, []byte("api:"+a.String()), 1, limit.Consume, nil)
				all := []Request{{Policy: p, Key: []byte("api:ip=" + a.String()), Cost: 1}, {Policy: &from, Key: []byte("api:alice"), Cost: 1}}
				if _, other := tx.LimitAll(all); err != nil || other != nil || d.Limit != want || all[0].Limit != want || all[1].Limit != want {
					t.Fatalf("%v: limits %d, %d and %d (%v, %v), want %d", a, d.Limit, all[0].Limit, all[1].Limit, err, other, want)
				}
				for _, sender := range []netip.Addr{a, other} {
					unblocked := *p
					unblocked.UnlessBlocked = netip.PrefixFrom(sender, sender.BitLen())
					d, err := tx.Limit(&unblocked, []byte("api:"+a.String()), 1, limit.Peek, nil)
					if want := limitOf(a, sender); err != nil || d.Limit != want {
						t.Fatalf("%v from %v: limit %d (%v), want %d", a, sender, d.Limit, err, want)
					}
				}
			})
		}
	})
}

func TestNetworksSurviveARestartAndDoNotAllocate(t *testing.T) {
	ks := newKeyspace(t, Options{Track: true})
	at(ks, t0, func(tx *Tx) { _ = tx.SetPolicy(networkPolicy) })
	block := func(tx *Tx) error {
		return tx.SetNetworkOverride(tx.Policy([]byte("api")), netip.MustParsePrefix("198.51.100.0/24"), Override{Rule: policy.Block, Until: Forever})
	}
	at(ks, t0, func(tx *Tx) { _ = block(tx) })
	cut := ks.Cut()
	at(restore(t, t0, drain(cut, 1000)), t0, func(tx *Tx) {
		for key, want := range map[string]Reason{"api:ip=198.51.100.7": ReasonBlocked, "api:2001:db8::1": ReasonOK, "api:alice": ReasonOK} {
			var d Decision
			p, key := tx.Policy([]byte("api")), []byte(key)
			if n := testing.AllocsPerRun(20, func() { d, _ = tx.Limit(p, key, 1, limit.Peek, nil) }); n > 0 || d.Reason != want {
				t.Errorf("%s: %v with %v allocations, want %v", key, d.Reason, n, want)
			}
		}
	})
	if cut.Level() != 4 {
		t.Errorf("level %d could read it", cut.Level())
	}
}

func TestAMovedCounterGoesOnLikeOneThatStayed(t *testing.T) {
	eachBacking(t, func(t *testing.T, run func(int64, func(*Tx))) {
		now := int64(t0)
		for _, p := range ofEachKind(20) {
			if p.Kind == limit.KindLeases {
				continue
			}
			key := func(name string) []byte { return []byte(p.Algorithm() + name) }
			keys := [][]byte{key("old")}
			for step := range int64(40) {
				now += 250 * second
				run(now, func(tx *Tx) {
					if step == 21 {
						keys = [][]byte{key("a"), key("b")}
						tx.ks.SetMaxMemory(1)
						n, err := tx.MoveCounter(key("old"), append(keys, key("stays"))...)
						tx.ks.SetMaxMemory(0)
						if n < 2 || err != nil || tx.Exists(key("old")) {
							t.Fatalf("%s: %d, %v", p.Algorithm(), n, err)
						}
					}
					want, _ := tx.Limit(p, key("stays"), 1+step%3, limit.Consume, nil)
					for _, k := range keys {
						if got, err := tx.Limit(p, k, 1+step%3, limit.Consume, nil); got != want || err != nil {
							t.Fatalf("%s at step %d: %+v, %v, want %+v", k, step, got, err, want)
						}
					}
				})
			}
		}
	})
}
