//go:build stintbugs

package engine

import "os"

// hasBug reports whether the environment variable STINT_TEST_BUG enables the given seeded bug.
func hasBug(bug seededBug) bool { return os.Getenv("STINT_TEST_BUG") == string(bug) }
