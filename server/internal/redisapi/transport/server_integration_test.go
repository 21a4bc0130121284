//go:build integration

package transport

import (
	"io"
	"net"
	"runtime"
	"testing"
	"time"
)

// Thousands of connections that say one thing and keep still must cost the
// server little, and the next client nothing.
func TestThousandsOfConnections(t *testing.T) {
	const n = 2000
	s := newServer(t, Options{})
	addr := plainOnLoopback(t, s)
	before := inUse()
	conns := make([]net.Conn, 0, n)
	defer func() {
		for _, nc := range conns {
			_ = nc.Close()
		}
	}()
	pong := make([]byte, len("+PONG\r\n"))
	for range n {
		nc, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatalf("connection %d: %v", len(conns)+1, err)
		}
		conns = append(conns, nc)
		_ = nc.SetDeadline(time.Now().Add(patience))
		if _, err := io.WriteString(nc, "PING\r\n"); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(nc, pong); err != nil {
			t.Fatalf("connection %d: %v", len(conns), err)
		}
	}
	dialPlain(t, addr).ping()
	each := (inUse() - before) / int64(n)
	t.Logf("%d bytes of memory a connection, its client in the same process included", each)
	if each > 32<<10 {
		t.Errorf("a connection costs %d bytes, want at most 32 KiB", each)
	}
	if got := s.Stats().Current; got != n+1 {
		t.Errorf("%d connections, want %d", got, n+1)
	}
}

// inUse returns the bytes of heap and stacks in use.
func inUse() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapInuse + m.StackInuse)
}
