//go:build unix && !race

package embedded

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// startStrict starts a cluster of one, and returns when it decides.
func startStrict(t testing.TB, staleDenials bool) *Server {
	s, err := Start(t.Context(), Config{
		Dir: testnet.TempDir(t), Durability: DurabilityStrict, DecisionTimeout: testnet.Patience,
		Raft: Raft{StaleDenials: staleDenials}, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Shutdown(context.Background()) })
	testnet.Eventually(t, "a leader", s.group.Serving)
	return s
}

// repeater returns a function that has the group decide a command, as a connection does, and returns the reply.
func repeater(s *Server, command string) func() []byte {
	args, done := bytes.Fields([]byte(command)), make(chan struct{}, 1)
	b := &store.Batch{
		Requests: []store.Request{{Args: args, Cmd: introspect.NewTable(new(introspect.Server)).Called(args).Index(), Proto: 2}},
		Done:     func(*store.Batch) { done <- struct{}{} },
	}
	return func() []byte {
		b.Out = b.Out[:0]
		if !s.group.Run(b) {
			<-done
		}
		return b.Out
	}
}

func TestAStaleDenialDoesNotAllocate(t *testing.T) {
	s := startStrict(t, true)
	repeater(s, "POLICY SET p sliding-log 1 1h")()
	for _, command := range []string{"THROTTLE t 1 1/h", "WINDOW w 1 1d", "CL.THROTTLE c 0 1 3600", "LIMIT p k", "LIMITALL p a 1 p b 1"} {
		decide := repeater(s, command)
		decide()
		before := s.group.Status().StaleDenials
		if allocs := testing.AllocsPerRun(1000, func() { decide() }); allocs > 0 || s.group.Status().StaleDenials == before {
			t.Errorf("%s: %v allocations, %d stale denials", command, allocs, s.group.Status().StaleDenials-before)
		}
	}
}

// BenchmarkStaleDenials has 50 connections send single checks. It leaves out the network and the followers, so what the
// option adds to an allowed request weighs more here than in any deployment.
func BenchmarkStaleDenials(b *testing.B) {
	cpu := func() int64 {
		var u syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
		return u.Utime.Nano() + u.Stime.Nano()
	}
	for _, c := range []struct{ name, limit, reply string }{{"denied", "1 1/h", ":0"}, {"allowed", "1000000000 1000/s", ":1"}} {
		for _, option := range []bool{false, true} {
			b.Run(fmt.Sprintf("%s/option=%t", c.name, option), func(b *testing.B) {
				s, each := startStrict(b, option), max(50/runtime.GOMAXPROCS(0), 1)
				conns := make([]func() []byte, each*runtime.GOMAXPROCS(0))
				for i := range conns {
					conns[i] = repeater(s, fmt.Sprint("THROTTLE k", i, " ", c.limit))
					conns[i]()
				}
				var next atomic.Int32
				b.SetParallelism(each)
				b.ReportAllocs()
				b.ResetTimer()
				before := cpu()
				b.RunParallel(func(pb *testing.PB) {
					for decide := conns[next.Add(1)-1]; pb.Next(); {
						if reply := decide(); !bytes.HasPrefix(reply[min(len(reply), len("*5\r\n")):], []byte(c.reply)) {
							b.Errorf("the reply is %q", reply)
							return
						}
					}
				})
				b.ReportMetric(float64(cpu()-before)/float64(b.N), "cpu-ns/op")
			})
		}
	}
}
