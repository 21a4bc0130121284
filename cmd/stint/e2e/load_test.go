//go:build unix

package e2e

import (
	"net"
	"strconv"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// dialMany opens n connections and sends first on each. It waits for the server to accept each batch,
// because macOS limits a listener's backlog to 128 connections, and drops or resets further ones.
func (s *Server) dialMany(observer *Conn, n int, first string) []net.Conn {
	s.t.Helper()
	const batch = 100
	countClients := func() int {
		clients, _ := strconv.Atoi(infoField(observer.Do("INFO", "clients"), "connected_clients"))
		return clients
	}
	before := countClients()
	conns := make([]net.Conn, 0, n)
	for len(conns) < n {
		for range min(batch, n-len(conns)) {
			c, err := net.DialTimeout("tcp", s.Addr, ioTimeout)
			if err != nil {
				s.t.Fatalf("connection %d: %v", len(conns), err)
			}
			s.t.Cleanup(func() { c.Close() })
			if _, err := c.Write([]byte(first)); err != nil {
				s.t.Fatalf("connection %d: %v", len(conns), err)
			}
			conns = append(conns, c)
		}
		testnet.Eventually(s.t, "all are connected", func() bool { return countClients() >= before+len(conns) })
	}
	return conns
}

// TestHalfCommandsCostLittle leaves many clients in the middle of a command
// that announced a large argument.
func TestHalfCommandsCostLittle(t *testing.T) {
	t.Parallel()
	s := start(t)
	other := s.Dial()
	expect(t, other.Do("PING"), "PONG")
	before := s.resident()
	const n = 1000
	s.dialMany(other, n, "*2\r\n$4\r\nECHO\r\n$1000000\r\nxxx")
	expect(t, other.Do("PING"), "PONG")
	if each := (s.resident() - before) / n; each > 64<<10 && !harness.Race() {
		t.Errorf("%d bytes of memory for each half command, want at most 64 KiB", each)
	}
}
