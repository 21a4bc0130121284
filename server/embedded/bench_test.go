package embedded

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/stint-dev/stint/client"
)

// BenchmarkDecision compares the ways into a server at the default durability with x/time/rate. One goroutine goes
// round 10,000 keys, and every request is allowed.
func BenchmarkDecision(b *testing.B) {
	const burst = 1_000_000_000
	keys, limiters := make([]string, 10_000), map[string]*rate.Limiter{}
	for i := range keys {
		keys[i] = fmt.Sprint("user:", i)
		limiters[keys[i]] = rate.NewLimiter(1, burst)
	}
	var mu sync.Mutex
	run := func(name string, allow func(key string) bool) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if !allow(keys[i%len(keys)]) {
					b.Fatal("denied")
				}
			}
		})
	}
	one := rate.NewLimiter(1, burst)
	run("x/time/rate, one limiter", func(string) bool { return one.Allow() })
	run("x/time/rate, by key in a map", func(key string) bool {
		mu.Lock()
		l := limiters[key]
		mu.Unlock()
		return l.Allow()
	})

	ctx, s := b.Context(), start(b, Config{Dir: b.TempDir()})
	do(b, redisOf(b, s), "POLICY", "SET", "api", burst, "1/s")
	direct, dialed := clientOf(b, client.Options{Direct: s}), clientOf(b, client.Options{Dial: s.Dial})
	allowed := func(r client.Result, _ error) bool { return r.Allowed }
	run("Direct, Throttle", func(key string) bool { return allowed(direct.Throttle(ctx, key, burst, "1/s")) })
	run("Direct, Limit", func(key string) bool { return allowed(direct.Limit(ctx, "api", key)) })
	run("Direct, Limit with Cost", func(key string) bool { return allowed(direct.Limit(ctx, "api", key, client.Cost(2))) })
	run("Direct, Limit with Peek", func(key string) bool { return allowed(direct.Limit(ctx, "api", key, client.Peek())) })
	run("Dial, Throttle", func(key string) bool { return allowed(dialed.Throttle(ctx, key, burst, "1/s")) })
}

// BenchmarkLoan compares a decision from a loan, by the names of policy and key, with x/time/rate's Allow on a limiter at hand.
func BenchmarkLoan(b *testing.B) {
	const burst = 1_000_000_000
	ctx, s := b.Context(), start(b, Config{Dir: b.TempDir()})
	do(b, redisOf(b, s), "POLICY", "SET", "api", burst, "1000000000/s")
	c, one := clientOf(b, client.Options{Dial: s.Dial, Borrow: true}), rate.NewLimiter(burst, burst)
	var took [2]time.Duration
	// They take turns, because the speed of a shared machine drifts. An operation is 1,000 calls of each.
	const calls = 1000
	b.ReportAllocs()
	for b.Loop() {
		began := time.Now()
		for range calls {
			if !one.Allow() {
				b.Fatal("denied")
			}
		}
		turn := time.Now()
		for range calls {
			if r, err := c.Limit(ctx, "api", "tenant:42"); !r.Allowed {
				b.Fatal("denied", err)
			}
		}
		took[0], took[1] = took[0]+turn.Sub(began), took[1]+time.Since(turn)
	}
	all := float64(b.N * calls)
	b.ReportMetric(float64(took[0])/all, "ns/Allow")
	b.ReportMetric(float64(took[1])/all, "ns/Limit")
	b.ReportMetric(float64(took[1])/float64(took[0]), "ratio")
	b.ReportMetric(100*float64(c.Stats().Loans.Allowed)/all, "%local")
}
