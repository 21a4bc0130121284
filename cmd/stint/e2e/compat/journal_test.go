//go:build compat && unix

package compat

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/persist"
)

// TestJournalOfRelease wants the current build to recover from a release's crash.
func TestJournalOfRelease(t *testing.T) {
	eachRelease(t, from(journalLevel), func(t *testing.T, old *build) {
		d := deployment{newNode(t, "single", "--interval", "1h")}.start(old) // only the journal has the changes
		verify := d.fill()
		d[0].kill()
		verify(d.start(current))
	})
}

// TestMarkerOfRelease has a release lose power. A billed policy then has a gap, unless the release has synced its usage.
func TestMarkerOfRelease(t *testing.T) {
	eachRelease(t, from(secretsLevel), func(t *testing.T, old *build) {
		n := newNode(t, "single").start(old)
		n.do("POLICY SET p calendar-window 9 month HISTORY 2; LIMIT p k 2")
		n.stop()
		n.start(old).kill()

		path := filepath.Join(n.dir, persist.FileName+persist.MarkerSuffix)
		text, err := os.ReadFile(path)
		must(t, err)
		must(t, os.WriteFile(path, bytes.Replace(text, []byte(`"boot":"`), []byte(`"boot":"earlier`), 1), 0o600))
		n.start(current)
		_, err = current.try(t, "usage", "p", "--addr", n.addr)
		if hasSynced := old.level >= policy.DefaultsLevel; hasSynced {
			must(t, err)
		} else if !strings.Contains(fmt.Sprint(err), "crash-") {
			t.Errorf("%s: the export does not fail for the crash: %v", n, err)
		}
	})
}
