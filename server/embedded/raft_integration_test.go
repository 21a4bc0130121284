//go:build integration

package embedded

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// Each change is the last entry of the log once, which the log alone does not show to be committed.
func TestFailureModesKeepPoliciesThroughARestartWithoutAQuorum(t *testing.T) {
	for _, c := range []struct{ last, want string }{
		{"POLICY SET api 3000 1/d FAIL closed", "[0 3000 0 1000 0 closed]"},
		{"POLICY SET api 9 1/d", "[1 3 2 0 259200000 local]"},
		{"OVERRIDE SET api alice BLOCK", "[0 3000 0 -1 -1 blocked]"},
	} {
		t.Run(c.last, func(t *testing.T) {
			testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
				configs := threeNodes(t, sim)
				var nodes [3]*Server
				for i := range nodes {
					configs[i].Fail = FailLocal
					nodes[i] = start(t, configs[i])
				}
				for _, s := range nodes {
					waitReady(t, s)
				}
				alone := slices.IndexFunc(nodes[:], func(s *Server) bool { return s.group.Status().State != "leader" })
				r := redisOf(t, nodes[alone])
				for _, line := range []string{"POLICY SET api 3000 1/d", c.last} {
					var args []any
					for word := range strings.FieldsSeq(line) {
						args = append(args, word)
					}
					// An election, or a format level that is still rising, fails it. It is idempotent.
					testnet.Eventually(t, line, func() bool { return r.Do(t.Context(), args...).Err() == nil })
				}
				testnet.Eventually(t, "the leader's last round is over", func() bool { return r.Do(t.Context(), "POLICY", "LIST").Err() == nil })
				testnet.Eventually(t, "the node has the whole log", func() bool {
					return !slices.ContainsFunc(nodes[:], func(s *Server) bool { return s.group.Status().LastIndex > nodes[alone].group.Status().LastIndex })
				})
				for i := range nodes { // it stops first, because a handover appends entries
					if err := nodes[(alone+i)%len(nodes)].Shutdown(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				configs[alone].DecisionTimeout = 10 * time.Millisecond
				if got := do(t, redisOf(t, start(t, configs[alone])), "LIMIT", "api", "alice"); got != c.want {
					t.Errorf("got %s, want %s", got, c.want)
				}
			})
		})
	}
}
