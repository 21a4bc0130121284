package embedded

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// A node knows no committed configuration before the bootstrap, nor after a restart without a quorum.
func TestFailLocalTakesAShareFromTheStart(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		configs := threeNodes(t, sim)
		configs[0].Fail, configs[0].DecisionTimeout = FailLocal, 10*time.Millisecond
		alone := func(when string) *Server {
			s := start(t, configs[0])
			if r, err := clientOf(t, client.Options{Direct: s}).Throttle(t.Context(), when, 30, "1/d"); err != nil || r.Limit != 10 {
				t.Errorf("%s: %+v, %v; want a third of the limit", when, r, err)
			}
			return s
		}
		nodes := []*Server{alone("before the bootstrap"), start(t, configs[1]), start(t, configs[2])}
		for _, s := range nodes {
			waitReady(t, s)
		}
		for _, s := range nodes {
			s.group.Close(t.Context())
			s.Shutdown(t.Context())
		}
		configs[0].Raft.Join, configs[0].Raft.BootstrapExpect = nil, 0
		alone("after a restart")
	})
}
