//go:build integration && unix

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
)

func TestAHistoryThatDoesNotFitIsRefused(t *testing.T) {
	const with = "policies:\n  plan:\n    calendar-window: {limit: 9, period: month}\n    history: 1\n"
	for _, durability := range []embedded.Durability{embedded.DurabilityInterval, embedded.DurabilityStrict} {
		harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
			n := c.Add("n")
			n.Config.Durability, n.Config.PoliciesFile = durability, filepath.Join(t.TempDir(), "policies.yaml")
			write := func(text string) {
				if err := os.WriteFile(n.Config.PoliciesFile, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			write("policies:\n  other:\n    fixed-window: {limit: 9, period: 1h}\n")
			n.Start()
			n.Must("POLICY", "SET", "plan", "calendar-window", "9", "month")
			for first := 1; first <= 20000; first += 200 { // a script's time limit is real CPU time
				n.Must("EVAL", fmt.Sprintf("for i = %d, %d do redis.call('LIMIT', 'plan', i) end", first, first+199), "0")
			}
			room := func(bytes int64) {
				n.Must("CONFIG", "SET", "maxmemory", fmt.Sprint(n.Info("INFO").Int("used_memory")+bytes))
			}

			room(20000 * 120)
			write(with)
			_, set := n.Do("POLICY", "SET", "plan", "calendar-window", "9", "month", "HISTORY", "1")
			_, dryRun := n.Server().Apply(t.Context(), embedded.Change{DryRun: true, Files: []embedded.File{{Kind: embedded.Policies, Text: []byte(with)}}})
			for way, err := range map[string]error{"POLICY SET": set, "apply": dryRun, "reload": n.Server().Reload(t.Context())} {
				if err == nil || !strings.Contains(err.Error(), "existing key of its policy, which do not fit") {
					t.Errorf("%s, %s: %v", durability, way, err)
				}
			}
			n.Must("POLICY", "SET", "unused", "calendar-window", "9", "month", "HISTORY", "1")

			room(20000 * 250)
			if err := n.Server().Reload(t.Context()); err != nil || harness.Fields(n.Must("POLICY", "GET", "plan"))["history"] != int64(1) {
				t.Errorf("%s: with enough memory, the file is not adopted: %v", durability, err)
			}
		})
	}
}
