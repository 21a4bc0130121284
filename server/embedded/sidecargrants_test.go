package embedded

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestASidecarKeepsGrantsOffTheConnectionOfChecks(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		up := startUpstream(t, sim, Config{})
		wantReplies(t, up, "POLICY SET credits calendar-window 0 lifetime", "OK")
		sidecar := readySidecar(t, sim, Config{}, addrOf(up))
		wantReplies(t, sidecar, "GRANT credits acme 1 ID order", "1")
		wantReplies(t, sidecar, "LIMIT api a", "[1 4 3 0 86400000 ok]")
		if list := do(t, redisOf(t, up), "CLIENT", "LIST"); !strings.Contains(list, "cmd=grant") {
			t.Errorf("the check has followed the grant:\n%s", list)
		}
	})
}
