package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"
)

// apply times `stint apply` on a follower of the second shard, which is furthest from the catalog. The command returns when
// every node enforces the revision. The second one changes every policy and every rule.
func (r *shardRun) apply() part {
	p := part{table: r.report.table("apply"), rounds: 5}
	for _, size := range []struct{ policies, rules int }{{10, 10}, {9990, 1000}} {
		row := fmt.Sprintf("%d policies, %d rules", size.policies, size.rules)
		r.planBalanced(&p, row, 2, func(ctx context.Context, set shardSet, _ *slotMap) error {
			dir, err := os.MkdirTemp(r.dir, "apply-")
			if err != nil {
				return err
			}
			for i, column := range []string{"first apply, ms", "edit of all, ms"} {
				capacity := 20 + i
				if err := writeConfiguration(dir, size.policies, size.rules, capacity); err != nil {
					return err
				}
				cmd := exec.CommandContext(ctx, r.stint.binary, "apply", "--yes", "--addr", set[1].nodes[2].addr, "policies.yaml", "rules.yaml")
				cmd.Dir = dir
				begun := time.Now()
				out, err := cmd.CombinedOutput()
				took := time.Since(begun)
				if err != nil || !strings.HasSuffix(string(out), "is in force on every node.\n") {
					return fmt.Errorf("stint apply: %v: %s", err, out[max(0, len(out)-500):])
				}
				for n, node := range set.nodes() {
					reply, err := redis.Values(node.ask("LIMIT", "tenant-0", fmt.Sprint(n)))
					if err != nil || reply[1] != int64(capacity) {
						return fmt.Errorf("after stint apply, LIMIT replies %v, %v: want the limit %d", reply, err, capacity)
					}
				}
				p.add(row, column, 1000*took.Seconds())
			}
			return nil
		})
	}
	return p
}
