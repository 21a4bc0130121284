//go:build compat && unix

package compat

import (
	"fmt"
	"strings"
	"testing"
)

const blockedPolicy = "POLICY SET p sliding-log 1000 1h FAIL open; OVERRIDE SET p 10.0.0.0/8 BLOCK"

// expectBlockedAddress sends each form of a check from a blocked address. All must be denied, and none be charged.
func (n *node) expectBlockedAddress(key string) {
	n.t.Helper()
	forms := []string{
		"CHECK p @ 1 # WITH MODES", "CHECK p @ 1 ID a TTL 1m #", "LIMIT p @ # 1", "LIMITALL p @ 1 ID b MAXWAIT 1s TTL 1m #",
		"MULTI; LIMIT p @ #; SETTLE p:@ none 0; EXEC",
	}
	commands := strings.NewReplacer("@", key, "#", "UNLESSBLOCKED 10.1.2.3").Replace(strings.Join(forms, "; "))
	replies := strings.ReplaceAll(n.pipeline(3, commands), "+address\r\n", "+blocked\r\n") // only CHECK says blocked
	if strings.Count(replies, "+blocked\r\n") != len(forms) {
		n.t.Errorf("%s lets a blocked address pass: %s replies %q", n, commands, replies)
	}
	n.expect("LIMIT p "+key+" PEEK", "[1 1000 1000 ")
}

// TestBlockedAddress has each build forward checks with UNLESSBLOCKED to the other.
func TestBlockedAddress(t *testing.T) {
	t.Parallel()
	parallel(t, "cluster", func(t *testing.T) {
		d := newCluster(t).start(newest)
		d[0].do(blockedPolicy)
		d.replace(d[0], current)
		d.lead(d[0])
		d[1].expectBlockedAddress("a")
		d.lead(d[1])
		d[0].expectBlockedAddress("b")
	})
	parallel(t, "shards", func(t *testing.T) {
		d := deployment{newShard(t, "first", newest), newShard(t, "second", newest)}
		d[0].do(blockedPolicy + "; POLICY SET three 3 1/d") // without the policy of its rules, a node is unhealthy
		d[0].mustShards("add", d[1].addr, "--force")
		d[0].mustShards("rebalance")
		d[:1].replace(d[0], current)
		d.awaitHealthy()
		seen := map[bool]bool{}
		for i := 0; len(seen) < 2; i++ {
			key := fmt.Sprint("{", i, "}")
			before := d[0].ownKeys()
			d[0].do("SET " + key + " 1")
			isOnFirst := d[0].ownKeys() > before
			seen[isOnFirst] = true
			for _, n := range d {
				n.expectBlockedAddress(key)
			}
		}
	})
	parallel(t, "sidecar", func(t *testing.T) {
		for sidecar, upstream := range map[*build]*build{newest: current, current: newest} {
			server := newNode(t, "single").start(upstream)
			server.do(blockedPolicy)
			newSidecar(server, sidecar).expectBlockedAddress("a")
		}
	})
}
