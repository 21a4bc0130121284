//go:build integration && unix

package cluster

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func TestAStalledLogLosesNoAuditLine(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		n := c.Add("single")
		n.Start()
		n.Must("POLICY", "SET", "api", "100", "1/d")
		n.StallLog()
		// Each line has 30 keys of 200 bytes, so that a few hundred fill the queue.
		const lines = 800
		const flood = `local keys = {}
			for i = 1, 30 do keys[i] = "api:" .. string.rep("k", 200) end
			for i = 1, tonumber(ARGV[1]) do redis.call("DEL", unpack(keys)) end`
		timeOf(t, n, "EVAL", flood, "0", strconv.Itoa(lines))
		time.Sleep(time.Second)

		if _, err := n.Do("EVAL", flood, "0", "1"); err == nil || !strings.Contains(err.Error(), "log is stalled") {
			t.Errorf("a script makes a change that cannot be audited: %v", err)
		}
		if took := timeOf(t, n, "EVAL", "return redis.call('DEL', 'other')", "0") + timeOf(t, n, "LIMIT", "api", "k"); took > atOnce {
			t.Errorf("requests without an audit line take %v", took)
		}
		time.AfterFunc(5*time.Second, n.ReadLog)
		if took := timeOf(t, n, "UNBAN", "api:k"); took < 5*time.Second {
			t.Errorf("an audited command waits %v for a full log", took)
		}
		if log := n.Log(); strings.Count(log, "via=script") != lines || !strings.Contains(log, "UNBAN") {
			t.Errorf("%d audit lines of the script\n%s", strings.Count(log, "via=script"), n.LogTail())
		}
	})
}
