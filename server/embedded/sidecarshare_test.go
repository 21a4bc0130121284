package embedded

import (
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// A request that succeeds while others are denied at the upstream does not end the outage, which would give mode local
// a new share. An outage may end after a second of successes.
func TestSidecarKeepsItsShareWhileTheUpstreamIsTroubled(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		users := writeUsers(t, "", "user default off\nuser narrow on nopass ~api:* +@limiter +policy|list\n")
		up := startUpstream(t, sim, Config{ACLFile: users, PoliciesFile: file(t, "p.yaml", policiesWith(4))})
		s := readySidecar(t, sim, Config{Fail: FailLocal, Upstream: Upstream{User: "narrow"}}, addrOf(up))
		w, passed := loginAs(t, s, ""), 0
		take := func() {
			for range 6 {
				if strings.HasPrefix(w.send("THROTTLE other 4 1/d"), "[1 ") {
					passed++
				}
			}
		}
		take()
		for range 110 {
			w.send("LIMIT api k")
			time.Sleep(10 * time.Millisecond)
		}
		take()
		if passed != 4 {
			t.Errorf("%d have passed a share of 4 a day", passed)
		}
	})
}

func TestSidecarHasNoPoliciesFileToDiffer(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		up := startUpstream(t, sim, Config{})
		s := readySidecar(t, sim, Config{}, addrOf(up))
		testnet.Eventually(t, "the policies", func() bool { return infoOf(s).Number("upstream_policies_read_time") > 0 })
		if s.policiesDifferFromLeader() {
			t.Error("the copy of the upstream's policies counts as another node's file")
		}
	})
}
