package pubsub

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/command"
)

func TestSubscriptionsAreBounded(t *testing.T) {
	const others = maxSubscriptions - 100_400
	h := &Hub{bytes: others}
	a, b, long := &command.Conn{ID: 1}, &command.Conn{ID: 2}, strings.Repeat("x", 100_000)
	for i, s := range []struct {
		c          *command.Conn
		line, want string
	}{
		{a, "SUBSCRIBE " + long, "*3"}, {a, "SUBSCRIBE " + long, "*3"}, {a, "PSUBSCRIBE y", "-OOM"},
		{b, "SUBSCRIBE small", "*3"}, {a, "UNSUBSCRIBE", "*3"}, {a, "PSUBSCRIBE y", "*3"},
	} {
		if got := run(h, s.c, s.line); !strings.HasPrefix(got, s.want) {
			t.Errorf("step %d: %.40q, want %s", i, got, s.want)
		}
	}
	a.Inbox.Leave()
	b.Inbox.Leave()
	if h.bytes != others {
		t.Errorf("%d bytes are still counted", h.bytes-others)
	}
}

func TestMessagesForAllClientsAreBounded(t *testing.T) {
	killed := 0
	h := &Hub{Wake: func(uint64) bool { return true }, Kill: func(uint64) bool { killed++; return true }}
	conns := make([]command.Conn, 100)
	for i := range conns {
		run(h, &conns[i], "SUBSCRIBE x")
	}
	var small command.Conn
	run(h, &small, "SUBSCRIBE y")
	h.Publish([]byte("x"), make([]byte, 1<<20))
	h.Publish([]byte("y"), []byte("hello"))
	if got := small.Inbox.Take(nil); killed != 100-64 || len(got) == 0 {
		t.Errorf("%d were disconnected, and another has got %q", killed, got)
	}
	for i := range conns {
		conns[i].Inbox.Leave()
	}
	if n := h.pending.Load(); n != 0 {
		t.Errorf("%d bytes are still counted", n)
	}
}

func TestStalledSubscribersAreDisconnectedFirst(t *testing.T) {
	var killed []uint64
	h := &Hub{Wake: func(uint64) bool { return true }, Kill: func(id uint64) bool { killed = append(killed, id); return true }}
	stalled, healthy := &command.Conn{ID: 1}, &command.Conn{ID: 2}
	run(h, stalled, "SUBSCRIBE x")
	run(h, healthy, "SUBSCRIBE y")
	h.pending.Add(maxAllPending - 1000)
	h.Publish([]byte("x"), make([]byte, 1<<20))
	h.Publish([]byte("y"), make([]byte, 2*smallClient))
	if got := len(healthy.Inbox.Take(nil)); got < 2*smallClient || len(killed) != 1 || killed[0] != stalled.ID {
		t.Errorf("disconnected %v, and the subscriber that reads has got %d bytes", killed, got)
	}
}
