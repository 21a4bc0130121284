//go:build compat && unix

package compat

import (
	"flag"
	"strings"
	"testing"
)

// getsCostlyTests is the rule of -short. A test is costly if it starts a cluster or a shard with a release, which
// node.start enforces, or takes seconds of CPU time for each release.
func getsCostlyTests(b *build) bool { return !testing.Short() || b == newest || b == current }

// olderPrefix begins the name of each costly test that does not apply to the newest release.
const olderPrefix = "TestOlder"

// eachReleaseCostly is eachRelease for a costly test.
func eachReleaseCostly(t *testing.T, selects func(*build) bool, f func(t *testing.T, old *build)) {
	if selects(newest) == strings.HasPrefix(t.Name(), olderPrefix) {
		t.Fatalf("rename this test: it must begin with %s if and only if it does not select %s", olderPrefix, newest.name)
	}
	eachRelease(t, func(old *build) bool { return selects(old) && getsCostlyTests(old) }, f)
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
