//go:build compat && unix

package compat

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

const blockedPolicy = "POLICY SET p sliding-log 1000 1h FAIL closed; OVERRIDE SET p 10.0.0.0/8 BLOCK"

// checksUnlessBlocked sends each form of a check from a blocked address. All must be denied if the node that decides knows
// the option, and otherwise be charged exactly once.
func (n *node) checksUnlessBlocked(key string, blocks bool) {
	n.t.Helper()
	forms := []string{
		"CHECK p @ 1 # WITH MODES", "CHECK p @ 1 ID a TTL 1m #", "LIMIT p @ # 1", "LIMITALL p @ 1 ID b MAXWAIT 1s TTL 1m #",
		"MULTI; LIMIT p @ #; SETTLE p:@ none 0; EXEC",
	}
	commands := strings.NewReplacer("@", key, "#", "UNLESSBLOCKED 10.1.2.3").Replace(strings.Join(forms, "; "))
	reason, remaining := "+ok\r\n", 1000-len(forms)
	if blocks {
		reason, remaining = "+blocked\r\n", 1000
	}
	replies := strings.ReplaceAll(n.pipeline(3, commands), "+address\r\n", "+blocked\r\n") // only CHECK says blocked
	if strings.Count(replies, reason) != len(forms) || !strings.Contains(replies, "*1\r\n+closed\r\n") {
		n.t.Errorf("%s: %s replies %q, want %q for each", n, commands, replies, reason)
	}
	n.expect("LIMIT p "+key+" PEEK", fmt.Sprintf("[1 1000 %d ", remaining))
}

func TestOlderLeaderGetsNoUnlessBlocked(t *testing.T) {
	eachReleaseCostly(t, beforePlans, func(t *testing.T, old *build) {
		d := newCluster(t).start(old)
		d[0].do(blockedPolicy)
		d.replace(d[0], current)
		d.replace(d[1], current)
		d.lead(d[2])
		d[0].checksUnlessBlocked("a", false)
		d[0].awaitLog("blocks of addresses need stint 0.5")
		d.lead(d[1])
		d[0].checksUnlessBlocked("b", true)
	})
}

func TestOlderShardGetsNoUnlessBlocked(t *testing.T) {
	eachReleaseCostly(t, beforePlans, func(t *testing.T, old *build) {
		d := deployment{newShard(t, "first", old), newShard(t, "second", old)}
		d[0].do(blockedPolicy)
		d[0].mustShards("add", d[1].addr, "--force")
		d[0].mustShards("rebalance")
		deployment{d[0]}.replace(d[0], current)
		seen := map[bool]bool{}
		for i := 0; len(seen) < 2; i++ {
			key := fmt.Sprint("{", i, "}")
			before := d[0].ownKeys()
			d[0].do("SET " + key + " 1")
			isOnFirst := d[0].ownKeys() > before
			d[0].checksUnlessBlocked(key, isOnFirst)
			seen[isOnFirst] = true
		}
	})
}

func TestUnlessBlockedIsLeftOutForAnOlderUpstream(t *testing.T) {
	eachRelease(t, beforePlans, func(t *testing.T, old *build) {
		server := newNode(t, "single").start(old)
		server.do(blockedPolicy)
		sidecar := newNode(t, "sidecar", "--upstream", server.addr, "--decision-timeout", "10s")
		sidecar.withoutRules = true
		sidecar.start(current)
		awaitUpstream := func() {
			testnet.Eventually(t, "the sidecar has its upstream and the policy", func() bool {
				reply, _ := sidecar.try("CHECK p other 0 WITH MODES")
				return strings.HasSuffix(fmt.Sprint(reply), " ok]] [closed]]")
			})
		}
		awaitUpstream()
		sidecar.checksUnlessBlocked("a", false)
		sidecar.awaitLog("blocks of addresses need stint 0.5")
		server.stop()
		server.start(current)
		awaitUpstream()
		sidecar.checksUnlessBlocked("b", true)
	})
}
