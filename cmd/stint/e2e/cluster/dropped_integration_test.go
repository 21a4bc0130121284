//go:build unix && integration

package cluster

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/embedded"
)

// The survivor of a recovery has lagged, so only the dropped nodes have the last usage.
func TestADroppedNodeSaysHowToBackItUp(t *testing.T) {
	for _, tc := range []struct {
		name      string
		returning int
		shard     bool
	}{{"a majority returns", 2, false}, {"one node returns", 1, false}, {"of a shard", 2, true}} {
		t.Run(tc.name, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				o := outage{b.Cluster, b.AddGroup("n", 3)}
				o.g.Start()
				o.g.AwaitServing()
				if tc.shard {
					second := b.AddGroup("second", 1)
					second.Start()
					second.AwaitServing()
					o.g.AddShard(second) // all slots stay where they are
				}
				o.count()
				survivor, dropped := o.g[0], o.g[1:]
				dropped[0].Must("RAFT", "SNAPSHOT")
				survivor.Stop()
				o.g.AwaitServing()
				o.count()
				o.count()
				o.lose(dropped...)
				o.recover(survivor, "--yes", "", 0, "Back them up before you empty them")
				survivor.Start()
				o.expect(survivor, 1, 1)

				returning, n := dropped[:tc.returning], dropped[0]
				returning.Start()
				if tc.returning > 1 {
					returning.AwaitLeader()
				}
				b.Eventually("it is excluded", func() bool { return n.Info("INFO")["raft_excluded"] != "" })
				sh := b.shell(n)
				status := sh.want(1, "may have usage that n1 lacks", "status")
				advice := regexp.MustCompile(`stint backup (\S+) --from (\S+)\. `).FindStringSubmatch(status)
				if advice == nil {
					t.Fatalf("no backup is advised:\n%s", status)
				}
				file := filepath.Join(sh.dir, advice[1])
				sh.want(0, "verified it", "backup", file, "--from", advice[2])

				spare := b.Add("spare")
				spare.Config.Durability = embedded.DurabilityStrict
				sh.want(0, "restored", "restore", file, "--dir", spare.Config.Dir)
				spare.Start()
				o.expect(spare, 1, 3)

				awaitSecondLimiter(b.Cluster, "quorum recovery", survivor)
				o.expect(survivor, 1, 1)
			})
		})
	}
}

func TestResizeChangesNothingAfterAMisspelling(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		all := declaredGroup(b.Cluster, 3, embedded.FailError)
		g, stranger, replacement := all[:3], all[3:4], all[4:]
		declare(b.Cluster, stranger, stranger.RaftAddrs())
		stranger.Start()
		stranger.AwaitServing()
		lead(g, g[2])
		sh, misspelled := b.shell(g[0]), b.Addr()
		resizeTo := func(code int, want string, addrs ...string) string {
			t.Helper()
			return sh.want(code, want, "resize", "--timeout", "2s", "--members", sh.file("members", strings.Join(addrs, "\n")))
		}
		n0, n1, n2 := g.RaftAddrs()[0], g.RaftAddrs()[1], g.RaftAddrs()[2]
		for want, addrs := range map[string][]string{
			fmt.Sprintf("omits n2 at %s, but %s is not a member", n2, misspelled): {n0, n1, misspelled},
			"no node responds at " + misspelled:                                   {misspelled},
			stranger.RaftAddrs()[0] + " are in different clusters":                {n0, n1, stranger.RaftAddrs()[0]},
		} {
			steps := resizeTo(1, want, addrs...)
			if steps != "" || roles(g[2]) != "n0 n1 n2" || g.Leader() != g[2] {
				t.Errorf("%v: the members are %s after\n%s", addrs, roles(g[2]), steps)
			}
		}
		resizeTo(0, "is ready", n0, n1, n2, misspelled) // it may be a new node, and nobody leaves
		replacement.Start()
		resizeTo(0, "n2 has no vote", n0, n1, replacement.RaftAddrs()[0])
	})
}
