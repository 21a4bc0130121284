package embedded

import (
	"cmp"
	"regexp"
	"runtime/debug"
	"slices"
)

const modulePath = "github.com/stint-dev/stint"

// release is the version of this source tree. cmd/stint/package/version.sh reads this line.
const release = "0.11.0"

// BuildVersion returns the version of stint in this program, such as "0.11.0". stint may be the main module or a
// dependency. If the build's commit is known and is not the release's tag, the commit is appended, as in
// "0.11.0+1a2b3c4". A further ".dirty" means that there were uncommitted changes.
func BuildVersion() string {
	info, _ := debug.ReadBuildInfo()
	return moduleVersion(info)
}

func moduleVersion(info *debug.BuildInfo) string {
	if info == nil {
		return release
	}
	modules := append([]*debug.Module{&info.Main}, info.Deps...)
	i := slices.IndexFunc(modules, func(m *debug.Module) bool { return m.Path == modulePath })
	if i < 0 {
		return release
	}
	version := cmp.Or(modules[i].Replace, modules[i]).Version
	if version == "v"+release {
		return release
	}
	var commit, dirty string
	// Go gives an untagged commit a pseudo-version, which ends with a time and 12 digits of the commit.
	if m := regexp.MustCompile(`\d{14}-([0-9a-f]{12})`).FindStringSubmatch(version); m != nil {
		commit = m[1]
	}
	if i == 0 { // info.Settings describes only the main module's repository
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				commit = s.Value
			} else if s.Key == "vcs.modified" && s.Value == "true" {
				dirty = ".dirty"
			}
		}
	}
	if len(commit) < 7 {
		return release
	}
	return release + "+" + commit[:7] + dirty
}
