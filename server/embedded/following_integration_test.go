//go:build integration

package embedded

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestANodeThatCannotKnowItsRulesAnswersByTheFailureMode(t *testing.T) {
	const json = `POST {"domain": "shop", "descriptors": [{"entries": [{"key": "user", "value": "a"}]}]}`
	fails := [3][]string{{"503 ", "Retry-After:[1]", "X-Ratelimit-Uncharged:[1]", "does not know its rules"}, {"the rules are not known"}, {"Unavailable", "the rules are not known"}}
	for mode, want := range map[FailMode][3][]string{
		FailOpen:   {{"200 ", "X-Ratelimit-Mode:[open]"}, {"200 ", "x-ratelimit-mode"}, {"OK ", "x-ratelimit-mode", "open"}},
		FailClosed: {{"503 ", "X-Ratelimit-Mode:[closed]", "does not know its rules"}, {"429 ", "closed"}, {"OVER_LIMIT ", "x-ratelimit-mode", "closed"}},
		FailLocal:  fails,
		FailError:  fails,
	} {
		testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
			var logs [2]logBuffer
			upstream, raft := sim.Addr(), []string{sim.Addr(), sim.Addr()}
			member := func(i int, c Config) *Server {
				c.Dir, c.Network, c.GRPCAddr = t.TempDir(), sim.Host(fmt.Sprint("n", i)), "127.0.0.1:0"
				c.ACLFile = followerUsers(t)
				c.Raft = Raft{NodeID: fmt.Sprint("n", i), Addr: raft[i], Join: raft, BootstrapExpect: 2}
				return start(t, c)
			}
			nodes := []*Server{
				member(0, Config{Fail: mode, DecisionTimeout: time.Second, Addrs: []string{upstream}, Logger: logs[0].logger()}),
				startFollower(t, sim, Config{Fail: mode, Logger: logs[1].logger()}, upstream),
			}
			for i, s := range nodes {
				wantIn(t, viaHTTP(s, "/check/", "a", ""), want[0]...)
				wantIn(t, viaHTTP(s, "/check403", "a", ""), want[0]...)
				wantIn(t, viaHTTP(s, "/json", json, ""), want[1]...)
				wantIn(t, viaEnvoy(t, s)("user", "a"), want[2]...)
				wantIn(t, logs[i].String(), "the rules are not known")
				if ready, _ := s.isReady(); ready || s.info.Asker.NotDecided() != 4 || strings.Contains(logs[i].String(), "no_rules") {
					t.Errorf("ready: %v; %d answers by a mode; the log:\n%s", ready, s.info.Asker.NotDecided(), &logs[i])
				}
			}
			other := member(1, Config{})
			for _, s := range nodes {
				waitReady(t, s)
			}
			time.Sleep(time.Second)
			if err := other.Shutdown(t.Context()); err != nil {
				t.Fatal(err)
			}
			awaitDown(t, nodes[1], "CLUSTERDOWN")
			for _, s := range nodes { // they know by now
				wantIn(t, viaHTTP(s, "/check/", "a", ""), "404 ", "There are no rules")
				wantIn(t, viaEnvoy(t, s)("user", "a"), "Unimplemented")
			}
		})
	}
}
