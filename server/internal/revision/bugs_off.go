//go:build !stintbugs

package revision

import "github.com/stint-dev/stint/engine/policy"

// seedDeletion is where a program built with the tag stintbugs can delete the policies that a revision drops.
func seedDeletion(*policy.Set, uint64) {}
