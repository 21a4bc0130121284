//go:build compat && unix

package compat

import (
	"strings"
	"testing"
)

// TestJournal wants each release to refuse a directory whose journal it would ignore, until a clean stop.
func TestJournal(t *testing.T) {
	eachRelease(t, func(t *testing.T, old *build) {
		// Without rules, because no release reads their records.
		n := newNode(t, "single", "--interval", "1h", "--rules=", "--envoy-rules=").start(current)
		n.do("THROTTLE k 10 1/h 7")
		must(t, n.process.Process.Kill())
		<-n.exited
		n.process = nil
		for _, args := range [][]string{{"inspect", n.dir}, {"backup", n.dir + ".backup", "--dir", n.dir}, {"--addr", n.addr, "--dir", n.dir}} {
			if out, err := old.try(args...); err == nil || !strings.Contains(err.Error(), "use that version") {
				t.Fatalf("%v on a crashed directory: %v\n%s", args, err, out)
			}
		}
		n.start(current).stop()
		n.flags = nil
		if reply := n.start(old).do("THROTTLE k 10 1/h 0").([]any); reply[2] != int64(3) {
			t.Errorf("after the downgrade: %v", reply)
		}
	})
}
