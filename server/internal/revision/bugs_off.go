//go:build !stintbugs

package revision

import "github.com/stint-dev/stint/engine/policy"

// injectDeletionBug is where a program built with the tag stintbugs can delete the policies that a revision drops.
func injectDeletionBug(*policy.Set, uint64) {}
