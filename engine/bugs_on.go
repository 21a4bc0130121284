//go:build stintbugs

package engine

import "os"

// hasBug reports whether the environment asks for a fault.
func hasBug(bug seededBug) bool { return os.Getenv("STINT_TEST_BUG") == string(bug) }
