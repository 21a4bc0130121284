//go:build integration && unix

package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestASecondSignalSkipsTheShutdownDelay(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir, "--interval", "1h", "--journal", "off", "--shutdown-delay", "5m")
	s.Signal(syscall.SIGTERM)
	s.AwaitLog("until the shutdown delay ends")
	spend(s.Dial(), "a", 100, 7)
	testnet.Eventually(t, "a signal counts as the second", func() bool {
		s.Signal(syscall.SIGINT) // it may be gone already
		return strings.Contains(s.Log(), "skips the shutdown delay")
	})
	if code := s.Wait(); code != 0 {
		t.Fatalf("exit code %d:\n%s", code, s.Log())
	}
	left(start(t, "--dir", dir).Dial(), "a", 100, 993)
}
