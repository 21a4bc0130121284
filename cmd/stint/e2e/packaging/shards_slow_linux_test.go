//go:build slow && integration && !race

package packaging

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestANewShardOfTheChartDecidesNothingUntilItIsAdded(t *testing.T) {
	needHelm(t)
	all := pods(t, t.TempDir(), "shards=2,policies.api.token-bucket.capacity=20,policies.api.token-bucket.rate=1/h")
	first, second := all[:3], all[3:]
	for _, c := range second {
		c.unready = "stint shards add"
	}
	run(t, all...)
	await := func(c *container, want string, args ...string) {
		t.Helper()
		var out string
		if !testnet.Await(testnet.Patience, func() bool { _, out = c.exec(t, args...); return strings.Contains(out, want) }) {
			t.Fatalf("%q at %s: want %q in\n%s", args, c.host, want, out)
		}
	}
	await(second[0], "raft_voters:3", "call", "INFO", "cluster")
	await(second[1], "CLUSTERDOWN no decision can be made: this cluster waits", "call", "LIMIT", "token-bucket:20:1/h", "alice")
	await(first[0], "shard 2", "shards", "add", second[0].ip+":6390") // a key would have prevented that
	await(first[0], "spread evenly", "shards", "rebalance")
	for _, c := range second {
		await(c, ": healthy", "status")
	}
	shareOneLimit(t, []*container{second[0], first[1], second[2]})
}
