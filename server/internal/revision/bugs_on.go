//go:build stintbugs

package revision

import (
	"os"

	"github.com/stint-dev/stint/engine/policy"
)

// injectDeletionBug deletes the policies that a revision has retired, if STINT_TEST_BUG is "noretire".
func injectDeletionBug(set *policy.Set, revision uint64) {
	if os.Getenv("STINT_TEST_BUG") == "noretire" {
		set.ForgetRetired(revision + 1)
	}
}
