package introspect

import (
	"runtime/debug"
	"testing"
)

func TestAnEmptyVersionIsThatOfTheModule(t *testing.T) {
	var s Server
	if s.Init(); s.Version == "" {
		t.Error("a server without a version is not recognised as stint")
	}
	host := debug.Module{Path: "example.com/host", Version: "v9.0.0"}
	for info, want := range map[*debug.BuildInfo]string{
		nil:          "dev",
		{Main: host}: "dev",
		{Main: debug.Module{Path: modulePath, Version: "(devel)"}}:                                               "dev",
		{Main: debug.Module{Path: modulePath, Version: "v1.2.0"}}:                                                "v1.2.0",
		{Main: host, Deps: []*debug.Module{{Path: modulePath, Version: "v1.3.0"}}}:                               "v1.3.0",
		{Deps: []*debug.Module{{Path: modulePath, Version: "v1.3.0", Replace: &debug.Module{Path: "../stint"}}}}: "dev",
	} {
		if got := moduleVersion(info); got != want {
			t.Errorf("%v: %q, want %q", info, got, want)
		}
	}
}
