//go:build compat && unix

package compat

import (
	"flag"
	"strings"
	"testing"
)

// getsCostlyTests reports whether any costly test may run with a build. A test is costly if it starts a cluster or a
// shard with a release, which node.start enforces, or takes seconds of CPU time for each release.
func getsCostlyTests(b *build) bool {
	return !testing.Short() || b == current || b == newest || b == newestOfLowerLevel
}

// olderPrefix begins the name of each costly test that -short leaves out.
const olderPrefix = "TestOlder"

// eachReleaseCostly is eachRelease for a costly test. With -short, the test runs only with the newest release, or else
// with newestOfLowerLevel. So -short has clusters of mixed format levels even if the newest release has the current level.
func eachReleaseCostly(t *testing.T, selects func(*build) bool, f func(t *testing.T, old *build)) {
	shortRelease := newest
	if !selects(newest) {
		shortRelease = newestOfLowerLevel
	}
	if selects(shortRelease) == strings.HasPrefix(t.Name(), olderPrefix) {
		t.Fatalf("rename this test: it must begin with %s if and only if it selects neither %s nor %s", olderPrefix, newest.name, newestOfLowerLevel.name)
	}
	eachRelease(t, func(old *build) bool { return selects(old) && (!testing.Short() || old == shortRelease) }, f)
}

// deselectOlderTests leaves out the tests for which -short has no release, so that none passes without running.
func deselectOlderTests() error {
	if !testing.Short() {
		return nil
	}
	pattern := "^" + olderPrefix
	skip := flag.Lookup("test.skip").Value
	if skip.String() != "" {
		pattern += "|" + skip.String()
	}
	return skip.Set(pattern)
}
