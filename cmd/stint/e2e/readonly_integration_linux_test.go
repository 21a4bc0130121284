//go:build integration

package e2e

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// mountReadOnly returns a read-only view of a directory.
func mountReadOnly(t *testing.T, dir string) string {
	view := t.TempDir()
	if err := syscall.Mount(dir, view, "", syscall.MS_BIND, ""); err != nil {
		t.Skipf("needs CAP_SYS_ADMIN to mount a read-only file system: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(view, 0); err != nil {
			t.Error(err)
		}
	})
	if err := syscall.Mount("", view, "", syscall.MS_REMOUNT|syscall.MS_BIND|syscall.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
	return view
}

func TestAStateIsRescuedFromAReadOnlyDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	view := mountReadOnly(t, dir)
	refuses(t, 2, view, "read-only", "choose another directory with --dir") // there is nothing to lose yet

	s := start(t, "--dir", dir, "--interval", "1m")
	spend(s.Dial(), "a", 10, 7) // only the journal has these
	backup := filepath.Join(t.TempDir(), "backup")
	if code, _, stderr := tool(t, "backup", backup, "--dir", view); code != 1 || !strings.Contains(stderr, "stop it first") {
		t.Errorf("a backup of a running server: exit code %d, %s", code, stderr)
	}
	s.Kill()
	refuses(t, 2, view, "read-only", "stint backup FILE --dir "+view)

	rescued := t.TempDir()
	for _, args := range [][]string{{"inspect", view}, {"backup", "-", "--dir", view}, {"backup", backup, "--dir", view}, {"restore", backup, "--dir", rescued}} {
		if code, _, stderr := tool(t, args...); code != 0 {
			t.Fatalf("%v: exit code %d, %s", args, code, stderr)
		}
	}
	left(start(t, "--dir", rescued).Dial(), "a", 10, 993)
}

func TestAStrictNodeOnAReadOnlyDiskIsNotSentElsewhere(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start(t, "--dir", dir, "--durability", "strict").Stop()
	s := launch(t, "--dir", mountReadOnly(t, dir), "--durability", "strict")
	code := s.Wait()
	if log := s.Log(); code != 2 || !strings.Contains(log, "writable") || strings.Contains(log, "--dir") {
		t.Errorf("exit code %d:\n%s", code, log)
	}
}
