//go:build unix

package e2e

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// resident is the resident set of the server in bytes, 0 where the system does
// not tell.
func (s *Server) resident() int {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", s.Pid()))
	if err != nil {
		return 0
	}
	pages, _ := strconv.Atoi(strings.Fields(string(data))[1])
	return pages * os.Getpagesize()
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
	for range n {
		c, err := net.Dial("tcp", s.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Write([]byte("*2\r\n$4\r\nECHO\r\n$1000000\r\nxxx")); err != nil {
			t.Fatal(err)
		}
	}
	testnet.Eventually(t, "all are connected", func() bool {
		clients, _ := strconv.Atoi(infoField(other.Do("INFO", "clients"), "connected_clients"))
		return clients >= n
	})
	expect(t, other.Do("PING"), "PONG")
	if each := (s.resident() - before) / n; each > 64<<10 && !harness.Race() {
		t.Errorf("%d bytes of memory for each half command, want at most 64 KiB", each)
	}
}
