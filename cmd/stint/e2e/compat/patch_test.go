//go:build compat && unix

package compat

import (
	"strings"
	"testing"
)

// TestPatches wants each release to refuse a state file with patches, and to restore a backup of it.
func TestPatches(t *testing.T) {
	eachRelease(t, func(t *testing.T, old *build) {
		n := newNode(t, "single").start(old)
		for range 100 {
			n.do("ACQUIRE k 1000 1h")
		}
		n.stop()
		n.flags = []string{"--rules=", "--envoy-rules="} // their counters need a newer level too
		n.start(current).do("ACQUIRE k 1000 1h")
		n.stop()
		if out, err := old.try("--addr", n.addr, "--dir", n.dir); err == nil || !strings.Contains(err.Error(), "use that version") {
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
