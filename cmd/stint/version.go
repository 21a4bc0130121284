package main

import (
	"cmp"
	"fmt"
	"runtime"

	"github.com/stint-dev/stint/server/embedded"
)

// version is set by the linker (-X main.version=…) to the output of package/version.sh, because releases are
// built without Go's VCS stamping.
var version string

// buildVersion returns the version of this binary.
func buildVersion() string { return cmp.Or(version, embedded.BuildVersion()) }

// versionLine is what stint version shows.
func versionLine() string {
	return fmt.Sprintf("stint %s (%s, %s/%s)\n", buildVersion(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
