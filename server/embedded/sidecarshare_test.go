package embedded

import (
	"strings"
	"testing"
	"time"
)

// A request that succeeds while others are denied at the upstream does not end the outage, which would give mode local
// a new share. The outage's clock is the real one, and it may end after a second.
func TestSidecarKeepsItsShareWhileTheUpstreamIsTroubled(t *testing.T) {
	t.Parallel()
	users := writeUsers(t, "", "user default off\nuser narrow on nopass ~api:* +@limiter +policy|list\n")
	up := startUpstream(t, Config{ACLFile: users, PoliciesFile: file(t, "p.yaml", policiesWith(4))})
	s := readySidecar(t, Config{Fail: FailLocal, Upstream: Upstream{User: "narrow"}}, addrOf(up))
	w, passed := loginAs(t, s, ""), 0
	take := func() {
		for range 6 {
			if strings.HasPrefix(w.send("THROTTLE other 4 1/d"), "[1 ") {
				passed++
			}
		}
	}
	take()
	calm := time.Now().Add(1100 * time.Millisecond)
	eventually(t, "a second of successes", func() bool {
		over := time.Now().After(calm)
		w.send("LIMIT api k")
		return over
	})
	if take(); passed != 4 {
		t.Errorf("%d have passed a share of 4 a day", passed)
	}
}

func TestSidecarHasNoPoliciesFileToDiffer(t *testing.T) {
	up := startUpstream(t, Config{})
	s := readySidecar(t, Config{}, addrOf(up))
	eventually(t, "the policies", func() bool { return infoOf(s).Number("upstream_policies_read_time") > 0 })
	if s.policiesDiffer() {
		t.Error("the copy of the upstream's policies counts as another node's file")
	}
}
