//go:build !stintbugs

package revision

import "github.com/stint-dev/stint/engine/policy"

// injectDeletionBug does nothing in normal builds. With the build tag stintbugs, it can inject a bug that deletes
// the policies that a revision drops.
func injectDeletionBug(*policy.Set, uint64) {}
