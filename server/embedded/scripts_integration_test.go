//go:build integration

package embedded

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestScriptsInACluster(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		var nodes []*Server
		for _, cfg := range threeNodes(t, sim) {
			cfg.Now = ticking()
			nodes = append(nodes, start(t, cfg))
		}
		leader := scriptLeader(t, nodes...)
		followers := slices.DeleteFunc(slices.Clone(nodes), func(s *Server) bool { return s == leader })
		testSharedEntries(t, leader, leader)
		testSharedEntries(t, leader, followers[0])
		everywhere := func(nodes []*Server, want string) {
			t.Helper()
			for _, s := range nodes {
				wantReplies(t, s, fmt.Sprintf("FLUSHALL;SCRIPT EXISTS %s f;EVALSHA %[1]s 0", incrSHA), want)
			}
		}
		wantReplies(t, followers[1], "SCRIPT FLUSH", "OK")
		everywhere(nodes, "OK [0 0] NOSCRIPT")
		wantReplies(t, followers[0], "MULTI;"+loadIncr+";EXEC", "OK QUEUED ["+incrSHA+"]")
		everywhere(nodes, "OK [1 0] 1")
		wantReplies(t, leader, "SCRIPT FLUSH;"+loadIncr, "OK "+incrSHA)
		leader.Shutdown(context.Background())
		scriptLeader(t, followers...)
		everywhere(followers, "OK [1 0] 1")
	})
}
