//go:build integration

package e2e

import (
	"strings"
	"syscall"
	"testing"
)

// TestAFullDiskDoesNotHoldUpAStop wants the server to end in time, and to say what is lost.
func TestAFullDiskDoesNotHoldUpAStop(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Logf("a small file system cannot be mounted (%v): not tried", err)
		return
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	s := start(t, "--dir", dir, "--interval", "1h")
	c := s.Dial()
	for n := range 25 {
		spend(c, strings.Repeat("k", 100)+string(rune('a'+n)), 1000, 7)
	}
	s.Signal(syscall.SIGTERM)
	if code := s.Wait(); code != 1 || !strings.Contains(s.Log(), "are lost") {
		t.Errorf("exit code %d:\n%s", code, s.Log())
	}
}
