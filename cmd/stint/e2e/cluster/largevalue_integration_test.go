//go:build integration && unix

package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// largestValue leaves room for the key and its header in the 4 MiB of a Raft entry.
var largestValue = strings.Repeat("0123456789abcdef", (4<<20-128)/16)

func wantLargestValue(t *testing.T, n *harness.Node, command ...string) {
	t.Helper()
	if got := fmt.Sprint(n.Must(command...)); got != largestValue {
		t.Errorf("%v at %s has %d bytes, want %d", command, n.Name, len(got), len(largestValue))
	}
}

func TestLargestArgumentSurvivesAFollowerRestartsAndAShardMove(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		first, second := c.AddGroup("a", 3), c.AddGroup("b", 1)
		first.Start()
		follower := first.Without(first.AwaitLeader())[0]
		follower.Must("RPUSH", "foo", largestValue) // the last slots move, and this key is in one of them
		follower.Must("SET", "{foo}text", largestValue)

		// What the guard admits and a cluster cannot write gets an error on an open connection.
		if reply, err := follower.Do("SET", "over", strings.Repeat("x", 4<<20)); !strings.Contains(fmt.Sprint(reply, err), "want at most 4 MiB") {
			t.Errorf("SET of 4 MiB: %v, %v", reply, err)
		}
		if counts := follower.Info("INFO")["disconnects"]; !strings.Contains(counts, ",argument=0,") {
			t.Errorf("disconnects: %s", counts)
		}

		first.AwaitLeader().Must("RAFT", "SNAPSHOT") // so one node starts from a snapshot, and the others from their logs
		for _, n := range first {
			n.Stop()
		}
		first.Start()
		first.AwaitServing()
		wantLargestValue(t, follower, "GET", "{foo}text")

		second.Start()
		first.AddShard(second)
		if !testnet.Await(time.Minute, func() bool {
			during(100 * time.Millisecond)
			reply, _ := follower.Do(rebalance.command()...)
			return harness.Fields(reply)["done"] == int64(1)
		}) {
			t.Fatalf("the slots have not moved:\n%s", first.AwaitLeader().LogTail())
		}
		if keys := second[0].Info("INFO")["db0"]; !strings.HasPrefix(keys, "keys=2,") {
			t.Errorf("the new shard has %q, want both keys", keys)
		}
		wantLargestValue(t, follower, "GET", "{foo}text")
		wantLargestValue(t, follower, "LINDEX", "foo", "0")
	})
}

func TestLargerArgumentIsCountedAndLogged(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		n := c.Add("single")
		p := newErrorProbe(t, c, n)
		n.Start()
		_, _ = n.Do("SET", "k", strings.Repeat("x", 4<<20+1))
		counted, inInfo := p.sum("stint_disconnects_total", `cause="argument"`), n.Info("INFO")["disconnects"]
		if counted != 1 || !strings.Contains(inInfo, ",argument=1,") || !strings.Contains(n.Log(), "longer than Config.MaxArgument") {
			t.Errorf("%d in metrics, %q in INFO, and in the log:\n%s", counted, inInfo, n.LogTail())
		}
	})
}

// An upstream with this --max-argument would close the connection that all clients of the sidecar share.
func TestSidecarForwardsNoLargeArgument(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		upstream := c.AddGroup("a", 1)
		upstream[0].Config.MaxArgument = 1 << 20
		sidecar := c.AddSidecar("sidecar", upstream)
		upstream.Start()
		sidecar.Start()
		sidecar.Must("THROTTLE", "ready", "5", "1/s")
		for _, command := range [][]string{
			{"THROTTLE", largestValue, "5", "1/s"},
			{"ENFORCE", "error", "", "api", largestValue, "1", "", "", "", ""},
		} {
			if reply, err := sidecar.Do(command...); !strings.Contains(fmt.Sprint(reply, err), "want at most") {
				t.Errorf("%s: %v, %v", command[0], reply, err)
			}
		}
		if counts := upstream[0].Info("INFO")["disconnects"]; !strings.Contains(counts, ",argument=0,") {
			t.Errorf("disconnects of the upstream: %s", counts)
		}
	})
}
