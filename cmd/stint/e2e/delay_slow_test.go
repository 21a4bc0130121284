//go:build unix && slow

package e2e

import (
	"syscall"
	"testing"
	"time"
)

// The process ends itself 9.5 s into a stop, but the delay does not count.
func TestALongShutdownDelayEndsInACleanStop(t *testing.T) {
	t.Parallel()
	const delay = 11 * time.Second
	s, begun := start(t, "--shutdown-delay", delay.String()), time.Now()
	s.Signal(syscall.SIGTERM)
	if code := s.Wait(); code != 0 || time.Since(begun) < delay {
		t.Fatalf("exit code %d after %v:\n%s", code, time.Since(begun), s.Log())
	}
}
