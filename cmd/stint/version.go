package main

import (
	"cmp"
	"fmt"
	"runtime"

	"github.com/stint-dev/stint/server/introspect"
)

// version is set by the linker for releases and by `make build`
// (-X main.version=…). Without it buildVersion asks the build information.
var version string

// buildVersion returns the version of this binary: what the linker was told,
// else the module's version, else "dev".
func buildVersion() string { return cmp.Or(version, introspect.BuildVersion()) }

// versionLine is what stint version shows.
func versionLine() string {
	return fmt.Sprintf("stint %s (%s, %s/%s)\n", buildVersion(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
