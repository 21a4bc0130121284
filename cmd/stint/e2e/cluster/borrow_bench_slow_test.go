//go:build unix && slow

package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/server/embedded"
)

// Limits that no benchmark reaches. Under the second, a key is still there for its next request.
const (
	hotLimit  = "token-bucket:100000000:100000000/s"
	coldLimit = "token-bucket:1000000:1/h"
)

// bothWays runs a benchmark with a client that does not borrow, and with one that does.
func bothWays(b *testing.B, name string, o client.Options, run func(*testing.B, *client.Client)) {
	for _, o.Borrow = range []bool{false, true} {
		b.Run(fmt.Sprintf("%s/borrow=%t", name, o.Borrow), func(b *testing.B) {
			limits, err := client.New(o)
			if err != nil {
				b.Fatal(err)
			}
			defer limits.Close()
			b.ReportAllocs()
			run(b, limits)
			b.StopTimer()
			s := limits.Stats()
			if s.Allowed != int64(b.N) {
				b.Fatalf("not all of %d requests were allowed: %+v", b.N, s)
			}
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "decisions/s")
			b.ReportMetric(100*float64(s.Loans.Allowed)/float64(b.N), "%local")
		})
	}
}

// BenchmarkHotKey is one key on three nodes. The client talks to the leader, which is best for one that does not
// borrow. It starts without a connection or a loan.
func BenchmarkHotKey(b *testing.B) {
	c := directProcesses(b).startCluster(3, defaultTimeouts)
	o := client.Options{Addrs: []string{c.nodes.AwaitLeader().Addr()}, Timeout: patience}
	for _, goroutines := range []int{1, 50} {
		bothWays(b, fmt.Sprint("goroutines=", goroutines), o, func(b *testing.B, limits *client.Client) {
			var all sync.WaitGroup
			for first := range goroutines {
				all.Go(func() {
					for i := first; i < b.N; i += goroutines {
						_, _ = limits.Limit(context.Background(), hotLimit, "hot") // Stats has the outcome
					}
				})
			}
			all.Wait()
		})
	}
}

// BenchmarkColdKeys is what Options.Borrow costs keys that get no loan. Without a round trip, it is not lost in the noise.
func BenchmarkColdKeys(b *testing.B) {
	keys := make([]string, 100_000)
	for i := range keys {
		keys[i] = fmt.Sprint("user:", i)
	}
	run := func(b *testing.B, limits *client.Client) {
		for i := range b.N {
			_, _ = limits.Limit(context.Background(), coldLimit, keys[i%len(keys)])
		}
	}
	bothWays(b, "tcp", client.Options{Addrs: []string{directProcesses(b).startSingle(embedded.DurabilityInterval).Addr()}, Timeout: patience}, run)

	s, err := embedded.Start(b.Context(), embedded.Config{Dir: b.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.Fatal(err)
	}
	defer s.Shutdown(context.Background())
	bothWays(b, "direct", client.Options{Direct: s}, run)
}
