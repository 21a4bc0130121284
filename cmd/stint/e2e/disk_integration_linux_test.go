//go:build integration

package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// TestAFullDiskIsSurvived fills the file system under the state file. It needs
// one of its own, which only root may mount.
func TestAFullDiskIsSurvived(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Skipf("needs CAP_SYS_ADMIN to mount a small file system: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	s := start(t, "--dir", dir, "--interval", "20ms")
	c := s.Dial()
	// The first failure need not last: the journal then gives its room to the state file.
	const n = 25
	for i := range n {
		spend(c, strings.Repeat("k", 100)+string(rune('a'+i)), 1000, 7)
	}
	failing := func() bool { return infoField(c.Do("INFO", "persistence"), "flush_failing") != "0" }
	testnet.Eventually(t, "25,000 long keys do not fit onto a disk of 1 MiB", failing)
	expectError(t, c.Do("SAVE"), "ERR ")
	info := c.Do("INFO", "persistence")
	if infoField(info, "rdb_last_bgsave_status") != "err" || !strings.Contains(infoField(info, "flush_last_error"), "no space left") {
		t.Errorf("INFO does not tell:\n%s", info)
	}
	s.AwaitLog("level=ERROR")
	spend(c, "still", 100, 7) // decisions go on

	if err := syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_REMOUNT, "size=64m"); err != nil {
		t.Fatal(err)
	}
	testnet.Eventually(t, "the state is written again", func() bool { return !failing() })
	expect(t, c.Do("SAVE"), "OK")
	s.AwaitLog("written again")
	spend(c, "unflushed", 100, 7)
	s.Kill()
	s = start(t, "--dir", dir)
	c = s.Dial()
	for i := range n {
		left(c, strings.Repeat("k", 100)+string(rune('a'+i)), 1000, 993)
	}
	left(c, "still", 100, 993)
	left(c, "unflushed", 100, 993)
	s.Stop()
}

// TestAFullDiskDoesNotHoldUpAStop wants the server to end in time, and to say what is lost.
func TestAFullDiskDoesNotHoldUpAStop(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Skipf("needs CAP_SYS_ADMIN to mount a small file system: %v", err)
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
