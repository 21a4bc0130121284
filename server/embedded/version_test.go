package embedded

import (
	"runtime/debug"
	"testing"
)

func TestAnEmptyVersionIsThatOfTheModule(t *testing.T) {
	host := debug.Module{Path: "example.com/host", Version: "v9.0.0"}
	const pseudo = "v0.0.0-20260102030405-1a2b3c4d5e6f"
	vcs := func(modified string) []debug.BuildSetting {
		return []debug.BuildSetting{{Key: "vcs.revision", Value: "fedcba9876543210fedcba9876543210fedcba98"}, {Key: "vcs.modified", Value: modified}}
	}
	stint := func(version string) *debug.Module { return &debug.Module{Path: modulePath, Version: version} }
	replaced := stint(pseudo)
	replaced.Replace = &debug.Module{Path: "../stint"}
	for info, want := range map[*debug.BuildInfo]string{
		nil:                                  release,
		{Main: host, Settings: vcs("false")}: release,
		{Main: *stint("(devel)")}:            release,
		{Main: *stint("v" + release), Settings: vcs("false")}:           release,
		{Main: *stint("v" + release + "+dirty"), Settings: vcs("true")}: release + "+fedcba9.dirty",
		{Main: *stint("(devel)"), Settings: vcs("false")}:               release + "+fedcba9",

		{Main: *stint(pseudo)}: release + "+1a2b3c4",

		// An application's commit is not stint's.
		{Main: host, Settings: vcs("true"), Deps: []*debug.Module{stint("v" + release)}}: release,
		{Main: host, Settings: vcs("true"), Deps: []*debug.Module{stint(pseudo)}}:        release + "+1a2b3c4",
		{Main: host, Settings: vcs("true"), Deps: []*debug.Module{replaced}}:             release,
	} {
		if got := moduleVersion(info); got != want {
			t.Errorf("%v: %q, want %q", info, got, want)
		}
	}
}
