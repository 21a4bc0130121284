//go:build unix

package e2e

import (
	"strings"
	"testing"
)

func TestProfilesAreOffAndNeverForOthers(t *testing.T) {
	t.Parallel()
	if s := start(t); strings.Contains(s.Log(), "profiles") {
		t.Errorf("profiles are served by default:\n%s", s.Log())
	}
	for _, addr := range []string{"0.0.0.0:6060", ":6060", "[::]:6060", "10.0.0.1:6060", "example.org:6060"} {
		if code, _, stderr := tool(t, "--pprof-addr", addr); code != 2 || !strings.HasPrefix(stderr, "stint: --pprof-addr: ") || !strings.Contains(stderr, "can be reached by other machines") {
			t.Errorf("%s: exit code %d, %s", addr, code, stderr)
		}
	}
	s := start(t)
	if code, _, stderr := tool(t, "--durability", "none", "--addr", "127.0.0.1:0", "--pprof-addr", s.Addr); code != 1 || !strings.Contains(stderr, "choose another address with --pprof-addr") {
		t.Errorf("an address in use: exit code %d, %s", code, stderr)
	}
}
