//go:build unix && slow && overload

package cluster

import (
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// It takes the whole machine, so only make overload runs it.
func TestCPUOverloadCausesNoElection(t *testing.T) {
	c := directProcesses(t).startCluster(3, defaultTimeouts)
	c.awaitHealthy(c.nodes.AwaitLeader())
	term := raftInfo(c.nodes.AwaitLeader())["term"]
	for range 20 * runtime.NumCPU() {
		// The loop ends with this process, however that ends.
		spin := exec.CommandContext(t.Context(), "sh", "-c", `while kill -0 "$PPID"; do :; done`)
		if err := spin.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = spin.Wait() })
	}
	var failed atomic.Int64
	stop := c.count(c.nodes, seeded(t), 0, func(*node, error) { failed.Add(1) })
	for end := time.Now().Add(10 * time.Minute); time.Now().Before(end); during(200 * time.Millisecond) {
		for _, n := range c.nodes {
			if why := n.NotReadyReason(); why != "" {
				t.Errorf("%s is not ready: %s", n.Name, why)
			}
		}
	}
	t.Logf("%d requests were decided, %d were not", stop(), failed.Load())
	for _, n := range c.nodes {
		if now := raftInfo(n)["term"]; now != term {
			t.Errorf("%s: the term has risen from %s to %s; it has won %d polls", n.Name, term, now, strings.Count(n.Log(), "a quorum has lost the leader"))
		}
	}
}
