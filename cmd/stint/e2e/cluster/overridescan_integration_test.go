//go:build integration && unix

package cluster

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func TestOverrideScanPagesThroughAllShards(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		first, second := c.AddGroup("a", 1), c.AddGroup("b", 1)
		first.Start()
		second.Start()
		first.AddShard(second)
		n := first[0]
		c.Eventually("the slots have moved", func() bool {
			return harness.Fields(n.Must("SHARDS", "REBALANCE", "TOKEN", "t"))["done"] == int64(1)
		})
		n.Must("POLICY", "SET", "api", "10", "1/h")
		n.Must("OVERRIDE", "SET", "api", "10.0.0.0/8", "BLOCK") // every shard has a copy
		for i := range 40 {
			n.Must("OVERRIDE", "SET", "api", fmt.Sprint("user", i), "BLOCK")
		}
		seen, rows, pages := map[any]bool{}, 0, 0
		for cursor := "0"; pages == 0 || cursor != "0"; pages++ {
			page := second[0].Must("OVERRIDE", "SCAN", cursor, "MATCH", "api:*", "COUNT", "5").([]any)
			cursor = page[0].(string)
			for _, row := range page[1].([]any) {
				seen[harness.Fields(row)["key"]] = true
				rows++
			}
		}
		if len(seen) != 41 || rows != 41 || pages < 6 {
			t.Errorf("%d keys in %d rows on %d pages, want each of 41 once, about 5 on a page", len(seen), rows, pages)
		}
	})
}
