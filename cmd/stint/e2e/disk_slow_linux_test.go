//go:build slow

package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// loopDisk is a file system of 200 MiB on a loop device.
type loopDisk struct {
	t    *testing.T
	root string
}

// mountLoopDisk makes and mounts a file system of the given type, until the end of the test.
func mountLoopDisk(t *testing.T, fsType string) loopDisk {
	t.Helper()
	mkfs, err := exec.LookPath("mkfs." + fsType)
	if err != nil {
		t.Skipf("needs mkfs.%s: %v", fsType, err)
	}
	image, root := filepath.Join(t.TempDir(), "image"), t.TempDir()
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 200<<20)); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(mkfs, "-q", image).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", mkfs, err, out)
	}
	if out, err := exec.Command("mount", "-t", fsType, "-o", "loop", image, root).CombinedOutput(); err != nil {
		t.Skipf("needs CAP_SYS_ADMIN, a loop device and a kernel with %s: %v: %s", fsType, err, strings.Join(strings.Fields(string(out)), " "))
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(root, 0); err != nil { // this also detaches the loop device
			t.Error(err)
		}
	})
	return loopDisk{t: t, root: root}
}

func (d loopDisk) dataDir() string { return filepath.Join(d.root, "data") }

func (d loopDisk) fillerPath() string { return filepath.Join(d.root, "filler") }

// fill uses up all data blocks. A sync may release reserved space, so fill repeats until nothing fits after one.
func (d loopDisk) fill() {
	d.t.Helper()
	f, err := os.OpenFile(d.fillerPath(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		d.t.Fatal(err)
	}
	defer f.Close()
	for _, size := range []int{1 << 20, 1 << 10} { // ext4 has blocks of 1 KiB on so small a disk
		buf := make([]byte, size)
		for grown := true; grown; {
			d.sync()
			grown = false
			for _, err = f.Write(buf); err == nil; _, err = f.Write(buf) {
				grown = true
			}
			if !errors.Is(err, syscall.ENOSPC) {
				d.t.Fatal(err)
			}
		}
	}
}

func (d loopDisk) free() {
	d.t.Helper()
	if err := os.Remove(d.fillerPath()); err != nil {
		d.t.Fatal(err)
	}
	d.sync()
}

func (d loopDisk) sync() {
	d.t.Helper()
	root, err := os.Open(d.root)
	if err == nil {
		err = errors.Join(unix.Syncfs(int(root.Fd())), root.Close())
	}
	if err != nil {
		d.t.Fatal(err)
	}
}

// startOn starts a server that flushes only on request, or to restart its journal.
func startOn(d loopDisk) *Server {
	d.t.Helper()
	return start(d.t, "--dir", d.dataDir(), "--interval", "1h", stoppedClock)
}

// startBilled starts a new server, and flushes a usage of 100 units.
func startBilled(d loopDisk) *Server {
	d.t.Helper()
	s := startOn(d)
	c := s.Dial()
	expect(d.t, c.Do("POLICY", "SET", "plan", "calendar-window", "1000", "month", "HISTORY", "3"), "OK")
	chargePlan(s, "100")
	expect(d.t, c.Do("SAVE"), "OK")
	return s
}

func chargePlan(s *Server, cost string) {
	s.t.Helper()
	reply := s.Dial().Do("LIMIT", "plan", "acme", cost)
	if fields, ok := reply.([]any); !ok || fields[0] != int64(1) {
		s.t.Fatalf("a charge of %s is not allowed: %v", cost, reply)
	}
}

// exportPlan runs stint usage. It fails the test unless the export has all 120 units, or fails and names a gap.
func exportPlan(s *Server) (hasGap bool) {
	s.t.Helper()
	code, stdout, stderr := tool(s.t, "usage", "plan", "--json", "--addr", s.Addr)
	complete := code == 0 && strings.Contains(stdout, `"used":120,`)
	hasGap = code == 1 && strings.Contains(stderr, "crash-")
	if !complete && !hasGap {
		s.t.Errorf("want 120 units or a gap, got exit code %d:\n%s%s", code, stdout, stderr)
	}
	return hasGap
}

// On a copy-on-write disk, even the overwrite of one byte needs a free block.
func TestAKillOnAFullBtrfsGivesNoShortBill(t *testing.T) {
	t.Parallel()
	d := mountLoopDisk(t, "btrfs")
	s := startBilled(d)
	d.fill()
	chargePlan(s, "20")
	s.Kill()
	d.free()
	s = startOn(d)
	exportPlan(s)
	s.Stop()
}

func TestAKillAfterABtrfsHasSpaceAgainLeavesNoGap(t *testing.T) {
	t.Parallel()
	d := mountLoopDisk(t, "btrfs")
	s := startBilled(d)
	d.fill()
	chargePlan(s, "10")
	s.AwaitLog("the journal has stopped")
	d.free()
	expect(t, s.Dial().Do("SAVE"), "OK")
	chargePlan(s, "10")
	s.Kill()
	s = startOn(d)
	if exportPlan(s) {
		t.Error("the export reports a gap, though the journal had restarted")
	}
	s.Stop()
}

// ext4 overwrites the state file in place, so the start succeeds. But a new marker and a new journal do not fit.
func TestAKillAfterAStartOnAFullExt4GivesNoShortBill(t *testing.T) {
	t.Parallel()
	d := mountLoopDisk(t, "ext4")
	startBilled(d).Stop()
	d.fill()
	s := startOn(d)
	chargePlan(s, "20")
	s.Kill()
	d.free()
	s = startOn(d)
	exportPlan(s)
	s.Stop()
}
