//go:build compat && unix

package compat

import (
	"testing"
)

// TestJournalOfRelease wants the current build to recover from a release's crash, and the other way round for a rollback.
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
