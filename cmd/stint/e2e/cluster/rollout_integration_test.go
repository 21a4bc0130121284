//go:build integration && unix

package cluster

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// Two sidecars with different files for one rule share its limit, also across shards and a change of leader.
func TestSidecarsInARolloutShareOneLimit(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g, shard := c.AddGroup("n", 3), c.AddGroup("s", 1)
		g.Start()
		g.AwaitServing()
		shard.Start()
		shard.AwaitServing()
		g.AddShard(shard)
		var sidecars []*node
		for i, limit := range []string{"token-bucket 10 10/w", "sliding-log 10 1h"} {
			n := c.AddSidecar(fmt.Sprint("sidecar", i), g)
			n.Config.RulesFile = filepath.Join(t.TempDir(), "rules.yaml")
			if err := os.WriteFile(n.Config.RulesFile, []byte("rules:\n- {name: api, key: ip, limit: "+limit+"}\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			n.Start()
			n.Must("THROTTLE", "warm", "1", "1/s")
			sidecars = append(sidecars, n)
		}
		passed := 0
		for i := range 200 {
			if i == 100 {
				old := g.AwaitLeader()
				old.Must("RAFT", "TRANSFER")
				g.AwaitLeader(old)
				g.AwaitServing()
			}
			switch code, body := pageOf(sidecars[i%2], "/check"); code {
			case http.StatusOK:
				passed++
			case http.StatusTooManyRequests:
			default:
				t.Fatal(code, body)
			}
		}
		if passed != 10 {
			t.Errorf("%d of 200 pass at a limit of 10", passed)
		}
		if logs := g[0].Log() + g[1].Log() + g[2].Log() + shard[0].Log(); !strings.Contains(logs, "callers disagree") {
			t.Error("no node has warned")
		}
	})
}
