//go:build !race

package introspect

import (
	"testing"

	"github.com/stint-dev/stint/server/internal/command"
)

func TestObserveAllocatesNothing(t *testing.T) {
	s := newServer()
	s.Slowlog.MaxLen.Store(10)
	s.Slowlog.From.Store(10_000)
	s.Latency.From.Store(100)
	conn := newConn(s)
	batch := requests(t, "EXISTS k", "EXISTS k", "THROTTLE k 1 1")
	ping, _ := commands.Find(split("PING"))
	client, ctx, reply := s.Join(conn), command.ConnCtx{Cmd: ping, Conn: conn, Args: split("PING")}, []byte("+PONG\r\n")
	n := testing.AllocsPerRun(1000, func() {
		start := Ticks()
		client.Begin(batch[2].Cmd, start)
		s.Observe(conn, batch, start, start+1000)
		s.ObserveConn(client, &ctx, reply, start, start+1000)
	})
	if n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}
