//go:build integration && unix

package cluster

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func TestFileThatCannotFitAtTheStartGivesWayToTheRevision(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		n := c.Add("single")
		p := newErrorProbe(t, c, n)
		n.Config.EnvoyRulesPath = filepath.Join(t.TempDir(), "envoy.yaml")
		const rules = "domain: shop\ndescriptors: [{key: user, rate_limit: {unit: day, requests_per_unit: 0}}]\n"
		write := func(text string) {
			if err := os.WriteFile(n.Config.EnvoyRulesPath, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write(rules)
		n.Start()
		n.Stop()

		write(rules + "metadata: [" + strings.Repeat("a,", 2_000_000) + "]\n")
		defer debug.SetMemoryLimit(debug.SetMemoryLimit(300 << 20))
		n.Start()
		reply := p.http(n.Config.HTTPAddr, "/json", `{"domain": "shop", "descriptors": [{"entries": [{"key": "user", "value": "u"}]}]}`)
		if !strings.Contains(reply, "OVER_LIMIT") || !strings.Contains(n.Log(), "raise the memory cap") {
			t.Errorf("%s, and in the log:\n%s", reply, n.LogTail())
		}

		n.Stop()
		n.Wipe()
		if err := n.TryStart(); err == nil || !strings.Contains(err.Error(), "raise the memory cap") {
			t.Errorf("without a revision: %v", err)
		}
	})
}
