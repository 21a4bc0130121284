//go:build compat && unix

package compat

import (
	"fmt"
	"strings"
	"testing"
)

// TestPatches wants each release without patches to refuse a state file with them, and to restore a backup of it.
func TestPatches(t *testing.T) {
	eachRelease(t, below(patchesLevel), func(t *testing.T, old *build) {
		n := newNode(t, "single").start(old)
		for range 100 {
			n.do("ACQUIRE k 1000 1h")
		}
		n.stop()
		n.flags = noRules
		n.start(current).do("ACQUIRE k 1000 1h")
		n.stop()
		if out, err := old.try(t, "--addr", n.addr, "--dir", n.dir); err == nil || !strings.Contains(err.Error(), "use that version") {
			t.Fatalf("a file with patches: %v\n%s", err, out)
		}
		restored := newNode(t, "restored")
		current.run(t, "backup", n.dir+".backup", "--dir", n.dir)
		old.run(t, "restore", n.dir+".backup", "--dir", restored.dir)
		if reply := restored.start(old).do("ACQUIRE k 1000 1h").([]any); reply[2] != int64(898) {
			t.Errorf("after the downgrade: %v", reply)
		}
	})
}

// TestPatchesOfRelease wants the patches of a release and of the current build to add up in one state file.
func TestPatchesOfRelease(t *testing.T) {
	eachRelease(t, from(patchesLevel), func(t *testing.T, old *build) {
		n := newNode(t, "single", noRules...).start(old)
		n.do("PING" + repeat(100, "; ACQUIRE k 1000 1h"))
		for i, b := range []*build{old, current, old} {
			n.stop()
			n.start(b).expect("ACQUIRE k 1000 1h", fmt.Sprintf("[1 1000 %d ", 899-i))
		}
	})
}
