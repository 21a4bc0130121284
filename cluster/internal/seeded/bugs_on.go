//go:build stintbugs

package seeded

import "os"

// FromEnv turns on the bug that STINT_TEST_BUG names.
func FromEnv() Switch { return Switch{Selected: Bug(os.Getenv("STINT_TEST_BUG"))} }

// Has reports whether a bug is turned on.
func (s Switch) Has(bug Bug) bool { return s.Selected == bug }
