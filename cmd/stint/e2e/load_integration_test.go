//go:build integration && unix && !race

package e2e

import (
	"syscall"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestTenThousandConnections opens as many as the default limit allows.
func TestTenThousandConnections(t *testing.T) {
	const n = 10000 - 1 // one for the client that must notice nothing
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
	const neededFiles = n + 200
	if files.Cur < neededFiles {
		t.Skipf("needs %d open files, but the limit is %d", neededFiles, files.Cur)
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
