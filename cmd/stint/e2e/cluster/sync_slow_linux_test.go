//go:build slow

package cluster

import (
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestAMissingSyncIsFound shows that the trace of a server that does not sync
// looks otherwise.
func TestAMissingSyncIsFound(t *testing.T) {
	eachLogStore(t, func(t *testing.T, store string) {
		if wrong := untimelyAnswers(t, harness.Binary(t, "stintbugs"), store, "STINT_TEST_BUG=nosync"); len(wrong) == 0 {
			t.Error("a server that does not sync passes")
		}
	})
}
