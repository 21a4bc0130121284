//go:build integration && unix

package e2e

import (
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func pipe(t *testing.T) (reader, writer *os.File) {
	t.Helper()
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		reader.Close()
		writer.Close()
	})
	return reader, writer
}

// fullPipe returns a pipe that nobody reads and that takes no more.
func fullPipe(t *testing.T) *os.File {
	t.Helper()
	_, writer := pipe(t)
	for written := 1; written > 0; {
		writer.SetWriteDeadline(time.Now().Add(50 * time.Millisecond))
		n, err := writer.Write(make([]byte, 1<<20))
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("the pipe takes %d bytes: %v", n, err)
		}
		written = n
	}
	return writer
}

func closedPipe(t *testing.T) *os.File {
	reader, writer := pipe(t)
	reader.Close()
	return writer
}

func TestAServerOutlivesItsStandardError(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(*testing.T) *os.File{"stalled": fullPipe, "closed": closedPipe} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr, dir := testnet.Addr(t), t.TempDir()
			command := harness.Command{Args: harness.WithEventLoops("--addr", addr, "--dir", dir), Stderr: open(t)}
			s := &Server{t: t, Process: harness.Launch(t, command), Addr: addr}
			testnet.Eventually(t, "the server listens", func() bool {
				c, err := net.Dial("tcp", addr)
				if err == nil {
					c.Close()
				}
				return err == nil || !s.Running()
			})
			c := s.Dial()
			if reply := c.Do("POLICY", "SET", "api", "5", "1/d"); reply != "OK" {
				t.Errorf("an audited command: %v", reply)
			}
			if reply, _ := c.Do("LIMIT", "api", "k").([]any); len(reply) == 0 {
				t.Error("no decision")
			}
			info, _ := c.Do("INFO", "stats").(string)
			if dropsNothing := strings.Contains(info, "log_lines_dropped:0\r"); dropsNothing != (name == "stalled") {
				t.Errorf("INFO stats:\n%s", info)
			}
			if second := harness.Launch(t, command); second.Wait() != 1 {
				t.Errorf("a second server in the directory exits with %d", second.ExitCode())
			}
			s.Stop()
		})
	}
}
