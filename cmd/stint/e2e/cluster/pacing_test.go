//go:build unix

package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/embedded"
)

// spareSync is the sync time of the slowest node, which the leader therefore sends batches.
const spareSync = time.Millisecond

// sendCommandLines sends commands whose arguments are separated by single spaces. An error fails the test.
func sendCommandLines(c *harness.Cluster, n *node, lines ...string) {
	c.T.Helper()
	conn := c.Conn(harness.Operator, n.Addr())
	defer conn.Close()
	for _, line := range lines {
		if _, err := conn.Do(time.Second, strings.Split(line, " ")...); err != nil {
			c.T.Fatalf("%s through %s: %v", line, n.Name, err)
		}
	}
}

func TestOnlyPlainUsageReachesASpareLate(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := c.AddGroup("n", 3)
		for _, n := range g {
			n.Config.Fail = embedded.FailLocal
		}
		g.Start()
		g.AwaitReady()
		leader := g.AwaitLeader()
		followers := g.Without(leader)
		eager, spare := followers[0], followers[1]
		spare.Disk.SetSyncTime(spareSync)
		for range 5 { // each edit lets the leader time both followers
			sendCommandLines(c, leader, "POLICY SET api 3000 1/d", "POLICY SET edited 3000 1/d", "POLICY SET login 1 1/d BAN 2 1m 10m")
			time.Sleep(3 * spareSync)
		}
		getBanned := func(key string) []string { return slices.Repeat([]string{"LIMIT login " + key}, 3) }
		for _, key := range []string{"ann", "bob", "cid", "dan"} {
			sendCommandLines(c, leader, getBanned(key)...)
		}

		// measureLag returns how many of the leader's entries the spare lacks, after a round trip and three syncs: of
		// the batch that had gathered, of the change, and of the empty entry that follows a policy's change.
		measureLag := func(field string) int64 {
			want := raftInfo(leader).Int("last_log_index")
			time.Sleep(2*testnet.Latency + 3*spareSync)
			return want - raftInfo(spare).Int(field)
		}
		sendUsage := func() {
			t.Helper()
			for range 5 {
				sendCommandLines(c, leader, "CHECK api k 1", "ENFORCE open alone api k 1    ", "CHECK api k 1")
				if measureLag("last_log_index") >= 3 {
					return
				}
			}
			t.Fatal("the spare gets plain usage at once")
		}
		for _, change := range []struct {
			through *node
			lines   []string
		}{
			{leader, []string{"POLICY SET edited 3 1/d"}},
			{leader, []string{"OVERRIDE SET api bad BLOCK"}},
			{leader, []string{"UNBAN login:ann"}},
			{eager, []string{"RESETLIMIT login bob"}},
			{leader, []string{"MULTI", "UNBAN login:cid", "EXEC"}},
			{eager, []string{"MULTI", "UNBAN login:dan", "EXEC"}},
			{leader, getBanned("eve")},
		} {
			sendUsage()
			sendCommandLines(c, change.through, change.lines...)
			if lag := measureLag("last_log_index"); lag > 0 {
				t.Errorf("after %q through %s, the spare lacks %d entries", change.lines, change.through.Name, lag)
			}
			sendCommandLines(c, leader, "CHECK api k 1") // brings the commit index
			if lag := measureLag("applied_index"); lag > 1 {
				t.Errorf("after %q and one check, the spare has yet to apply %d entries", change.lines, lag)
			}
		}

		leader.Kill()
		eager.Kill()
		for request, want := range map[string]string{
			"edited k 10": "0 local",
			"api bad":     "0 blocked",
			"login ann":   "0 local", // UNBAN keeps the usage
			"login bob":   "1 local",
			"login cid":   "0 local",
			"login dan":   "0 local",
			"login eve":   "0 banned",
		} {
			reply := spare.Must(strings.Fields("LIMIT " + request)...).([]any)
			if got := fmt.Sprint(reply[0], " ", reply[5]); got != want {
				t.Errorf("without a quorum, LIMIT %s gets %q, want %q", request, got, want)
			}
		}
	})
}
