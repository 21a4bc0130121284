package introspect

import (
	"cmp"
	"runtime/debug"
)

const modulePath = "github.com/stint-dev/stint"

// BuildVersion is the version of the stint module in this program, as main module or dependency, or else "dev".
func BuildVersion() string {
	info, _ := debug.ReadBuildInfo()
	return moduleVersion(info)
}

func moduleVersion(info *debug.BuildInfo) string {
	if info == nil {
		return "dev"
	}
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if v := cmp.Or(m.Replace, m).Version; m.Path == modulePath && v != "" && v != "(devel)" {
			return v
		}
	}
	return "dev"
}
