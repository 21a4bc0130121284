//go:build integration && unix && !race

package e2e

import (
	"syscall"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestTenThousandConnections opens as many as the default limit allows, or as
// the system lets this process open files.
func TestTenThousandConnections(t *testing.T) {
	n := 10000 - 1 // one for the client that must notice nothing
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
	if most := int(min(files.Cur, 1<<20)) - 200; most < n {
		t.Logf("the limit of open files is %d: %d connections instead of %d", files.Cur, most, n)
		n = most
	}
	s := start(t)
	other := s.Dial()
	expect(t, other.Do("PING"), "PONG")
	before := s.resident()
	conns := s.dialMany(other, n, "")
	for i, c := range conns {
		_ = c.SetDeadline(time.Now().Add(ioTimeout))
		if _, err := c.Write([]byte("PING\r\n")); err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
	}
	reply := make([]byte, 7)
	for i, c := range conns {
		if m, err := c.Read(reply); err != nil || string(reply[:m]) != "+PONG\r\n" {
			t.Fatalf("connection %d: %q, %v", i, reply[:m], err)
		}
	}
	expect(t, other.Do("PING"), "PONG")
	if each := (s.resident() - before) / n; each > 40<<10 && !harness.Race() {
		t.Errorf("%d bytes of memory for each idle connection, want at most 40 KiB", each)
	}
}
