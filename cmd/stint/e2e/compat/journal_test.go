//go:build compat && unix

package compat

import (
	"strings"
	"testing"
)

// TestJournal wants each release without a journal to refuse a directory that has one, until a clean stop.
func TestJournal(t *testing.T) {
	eachRelease(t, below(journalLevel), func(t *testing.T, old *build) {
		// Without rules, because none of them reads their records.
		n := newNode(t, "single", "--interval", "1h", "--rules=", "--envoy-rules=").start(current)
		n.do("THROTTLE k 10 1/h 7")
		n.kill()
		for _, args := range [][]string{{"inspect", n.dir}, {"backup", n.dir + ".backup", "--dir", n.dir}, {"--addr", n.addr, "--dir", n.dir}} {
			if out, err := old.try(t, args...); err == nil || !strings.Contains(err.Error(), "use that version") {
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

// TestJournalOfRelease wants a release and the current build to recover from each other's crashes.
func TestJournalOfRelease(t *testing.T) {
	eachRelease(t, from(journalLevel), func(t *testing.T, old *build) {
		crash := func(writer, reader *build) {
			d := deployment{newNode(t, "single", "--interval", "1h")}.start(writer) // only the journal has the changes
			verify := d.fill()
			d[0].kill()
			verify(d.start(reader))
		}
		crash(old, current)
		if old.readsCurrent() {
			crash(current, old)
		}
	})
}
