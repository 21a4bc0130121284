package engine

import (
	"strconv"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// fillExpiring stores n buckets at t0. Those that isShort selects expire after a second, and the others after an hour.
func fillExpiring(t testing.TB, ks *Keyspace, n int, isShort func(i int) bool) {
	t.Helper()
	tx := ks.Begin(t0)
	defer tx.End()
	for i := range n {
		l := bucket(1, 1, 3600*second)
		if isShort(i) {
			l = bucket(1, 1, second)
		}
		if _, err := tx.Throttle([]byte(strconv.Itoa(i)), l, 1, limit.Consume); err != nil {
			t.Fatal(err)
		}
	}
}

func TestEstimateStats(t *testing.T) {
	const large = 20_000
	const margin = large / 10 // seven standard errors
	for name, c := range map[string]struct{ stored, expired, min, max int }{
		"small":                {1000, 333, 667, 667},
		"small, all expired":   {1000, 1000, 0, 0},
		"large, none expired":  {large, 0, large, large},
		"large, older expired": {large, large / 2, large/2 - margin, large/2 + margin},
		"large, one survivor":  {large, large - 1, 1, 30},
		"large, not all read":  {large, large, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			ks := newKeyspace(t, Options{})
			fillExpiring(t, ks, c.stored, func(i int) bool { return i < c.expired })
			estimate := ks.EstimateStats(t0 + 2*second)
			if n := int(estimate.Keys[0]); n < c.min || n > c.max {
				t.Errorf("estimated %d keys, want %d to %d", n, c.min, c.max)
			}
			want := estimate
			want.Keys[0] = int64(c.stored - c.expired)
			if exact := ks.Stats(t0 + 2*second); exact != want {
				t.Errorf("Stats is %+v, want %+v", exact, want)
			}
		})
	}
}

func BenchmarkEstimateStats(b *testing.B) {
	for _, keys := range []int{100_000, 1_500_000} {
		b.Run(strconv.Itoa(keys), func(b *testing.B) {
			ks := newKeyspace(b, Options{})
			fillExpiring(b, ks, keys, func(i int) bool { return i%50 == 0 })
			for b.Loop() {
				ks.EstimateStats(t0 + 2*second)
			}
		})
	}
}
