//go:build integration && unix

package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/embedded"
)

func TestFilesAreAdoptedByMajority(t *testing.T) {
	three := []int{3}
	for _, c := range []struct {
		name   string
		shards []int
		watch  bool
		run    func(t *testing.T, d *deployment, g harness.Group)
	}{
		{"a leader that has restarted with an outdated file reverts nothing", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			stricter := configMap{"login", 10}
			d.reload(stricter, g...)
			d.block(stricter)
			d.restart(firstMap, g[0])
			d.lead(g[0])
			d.enforce(stricter, 2)
			d.stillBlocks()
		}},
		{"nodes with different files share one limit", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.reload(renamedMap, g[:2]...)
			d.enforce(renamedMap, 2)
			for _, n := range g {
				passed := 0
				for range 20 {
					if d.check(n, n.Name) == "200 3" {
						passed++
					}
				}
				if passed != 3 {
					t.Errorf("%s passes %d of 20 requests, want 3", n.Name, passed)
				}
			}
		}},
		{"a rolling restart brings a rule together with its policy", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.restart(renamedMap, g[2])
			d.enforce(firstMap, 1)
			for _, n := range g[:2] {
				d.restart(renamedMap, n)
				d.enforce(renamedMap, 2)
			}
		}},
		{"a rollout is rolled back before it has a majority", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.restart(renamedMap, g[2])
			d.restart(firstMap, g[2])
			d.enforce(firstMap, 1)
		}},
		{"a follower's edit is reverted before it has applied its own report", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.lead(g[0])
			g[2].Disk.SetSyncTime(100 * time.Millisecond)
			d.reload(renamedMap, g[2])
			d.reload(firstMap, g[2])
			d.reload(renamedMap, g[0])
			d.enforce(firstMap, 1)
		}},
		{"a rollout is rolled back after it has a majority", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.block(firstMap)
			d.restart(renamedMap, g[2], g[1])
			d.enforce(renamedMap, 2)
			d.restart(firstMap, g[2], g[0]) // the second never had the new files, so its restart is no edit
			d.enforce(renamedMap, 2)
			d.restart(firstMap, g[1])
			d.enforce(firstMap, 3)
			d.stillBlocks()
		}},
		{"every machine is replaced", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.block(firstMap)
			for i, n := range g {
				n.Kill()
				n.Wipe()
				n.Config.Raft.BootstrapExpect = 0
				d.restart(lowerMap, n)
				d.Eventually(n.Name+" votes", func() bool { return membersOf(n)[n.Name]["role"] == "voter" })
				if i == 0 {
					d.enforce(firstMap, 1)
				} else {
					d.enforce(lowerMap, 2)
				}
			}
			d.stillBlocks()
		}},
		{"a new machine sends the cluster no request that its own rules have matched", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.lead(g[0])
			n := g[2]
			n.Kill()
			n.Wipe()
			n.Config.Raft.BootstrapExpect = 0
			d.mount(renamedMap, n)
			n.Start()
			for i := 0; d.check(n, fmt.Sprint(i)) != "200 1000"; i++ {
				during(10 * time.Millisecond)
				if i == 1000 {
					t.Fatal("it does not decide")
				}
			}
			if strings.Contains(n.Log(), "=unknown_policy") {
				t.Errorf("a request has met a rule without its policy:\n%s", n.LogTail())
			}
		}},
		{"the report of a voter counts while it is down", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.lead(g[0])
			d.reload(renamedMap, g[2])
			g[2].Kill()
			d.enforce(firstMap, 1)
			d.reload(renamedMap, g[1])
			d.enforce(renamedMap, 2)
		}},
		{"a leader that lacks the files gets them from a supporter", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.lead(g[0])
			d.reload(renamedMap, g[1:]...)
			d.enforce(renamedMap, 2)
		}},
		{"a supporter that is cut off does not delay the others", []int{5}, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.lead(g[0])
			d.reload(renamedMap, g[1:3]...)
			d.Isolate(g[1].Name, g.Names()...)
			g[1].Kill()
			begun := time.Now()
			d.reload(renamedMap, g[3])
			if time.Since(begun) > adoptionTime {
				t.Errorf("the deciding reload takes %v", time.Since(begun))
			}
			d.enforce(renamedMap, 2)
		}},
		{"watched files that are swapped together are one revision", three, true, swapFiles},
		{"they are on a single node too", nil, true, swapFiles},
		{"rules outlive their option, and policies become ordinary", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.block(firstMap)
			for _, n := range g {
				d.enforce(firstMap, 1)
				n.Config.PoliciesFile, n.Config.RulesFile = "", ""
				d.restart(firstMap, n)
			}
			d.enforce(firstMap, 2)
			d.stillBlocks()
			g[0].Must("POLICY", "SET", "api", "fixed-window", "7", "1d")
			if got := fmt.Sprint(g[1].Must("LIMIT", "api", "header:X-User="+mallory[0]), g[2].Must("LIMIT", "api", "k")); !strings.Contains(got, "blocked] [1 7 6 ") {
				t.Errorf("a blocked key and a new one get %s", got)
			}
		}},
		{"new rules wait while the file with their policy is invalid", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			for _, n := range g {
				d.mount(renamedMap, n)
				d.write(n.Config.PoliciesFile, renamedMap.policies()+"polices: {}\n")
				n.Reload()
			}
			d.enforce(firstMap, 1)
			d.reload(renamedMap, g...)
			d.enforce(renamedMap, 2)
		}},
		{"only the first shard votes", []int{1, 3}, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.reload(lowerMap, d.shards[1]...)
			d.enforce(firstMap, 1)
			d.reload(renamedMap, g...)
			d.enforce(renamedMap, 2)
		}},
		{"a shard that waits to be added takes no apply, which it would lose", []int{1}, false, func(t *testing.T, d *deployment, g harness.Group) {
			waiting := d.AddGroup("b", 1)
			waiting[0].Config.Raft.AwaitShard = true
			d.mount(lowerMap, waiting...)
			waiting.Start()
			waiting.AwaitLeader()
			if _, err := waiting[0].Server().Apply(t.Context(), renamedMap.change()); !errors.Is(err, embedded.ErrUnavailable) || !strings.Contains(err.Error(), "stint shards add") {
				t.Errorf("the apply returns %v", err)
			}
			d.shards = append(d.shards, waiting)
			g.AddShard(waiting)
			d.enforce(firstMap, 1)
		}},
		{"an applied revision stays until the files change", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.apply(g[0], lowerMap.change())
			d.restart(firstMap, g...)
			d.reload(firstMap, g...)
			d.enforce(lowerMap, 2)
			d.reload(renamedMap, g...)
			d.enforce(renamedMap, 3)
		}},
		{"a rule whose policy was dropped raises no alarm when a request fails", three, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.lead(g[0])
			for _, n := range g {
				d.write(n.Config.PoliciesFile, renamedMap.policies())
				n.Reload()
			}
			d.enforce(firstMap, 2)
			d.SetFault(g[0].Name, g[1].Name, testnet.Fault{Drop: true})
			if got := d.check(g[1], "alice"); got != "503" || strings.Contains(g[1].Log(), "cause=unknown_policy") {
				t.Errorf("it responds %q, and logs:\n%s", got, g[1].LogTail())
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) { inDeployment(t, c.shards, c.watch, c.run) })
	}
}

// swapFiles swaps the files of the nodes at odd times, and sends requests meanwhile.
func swapFiles(t *testing.T, d *deployment, g harness.Group) {
	for i := range 30 {
		if i%7 == 0 && i/7 < len(g) {
			d.mount(renamedMap, g[i/7])
		}
		if got := d.check(g[i%len(g)], fmt.Sprint(i)); got != "200 1000" && got != "200 3" {
			t.Errorf("request %d gets %q", i, got)
		}
		during(110 * time.Millisecond)
	}
	d.enforce(renamedMap, 2)
}

func TestStartWithAnInvalidFile(t *testing.T) {
	for _, c := range []struct {
		name                         string
		shards                       []int
		watch, strict, wiped, starts bool
	}{
		{name: "a cluster", shards: []int{3}, starts: true},
		{name: "two shards", shards: []int{1, 1}, starts: true},
		{name: "a cluster with nothing stored", shards: []int{3}, wiped: true},
		{name: "a single node"},
		{name: "a single strict node that watches", strict: true, watch: true, starts: true},
		{name: "a single node that watches", watch: true, starts: true},
		{name: "a single node that watches, with nothing stored", watch: true, wiped: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			inDeployment(t, c.shards, c.watch, func(t *testing.T, d *deployment, _ harness.Group) {
				if c.strict {
					n := d.Nodes[0]
					n.Stop()
					n.Wipe()
					n.Config.Durability = embedded.DurabilityStrict
					n.Start()
				}
				d.block(firstMap)
				for _, n := range d.Nodes {
					n.Stop()
					if c.wiped {
						n.Wipe()
					}
				}
				for _, n := range d.Nodes {
					d.write(n.Config.PoliciesFile, strings.TrimSuffix(lowerMap.policies(), "}\n"))
					d.write(n.Config.RulesFile, "")
					if err := n.TryStart(); (err == nil) != c.starts || (err != nil && !strings.Contains(err.Error(), n.Config.PoliciesFile)) {
						t.Fatalf("%s: %v", n.Name, err)
					}
				}
				if !c.starts {
					return
				}
				for _, g := range d.shards {
					d.serve(g)
				}
				d.enforce(firstMap, 1)
				d.stillBlocks()
				if problemsOf(d.Nodes[0]) == "" {
					t.Error("the node reports no problem")
				}
				d.reload(firstMap, d.Nodes...) // a repair is no edit
				d.enforce(firstMap, 1)
				d.reload(lowerMap, d.Nodes...)
				d.enforce(lowerMap, 2)
			})
		})
	}
}

func TestRevisionsNeedNoFreeMemory(t *testing.T) {
	for _, shards := range [][]int{nil, {3}, {1, 1}} {
		t.Run(fmt.Sprint(shards), func(t *testing.T) {
			inDeployment(t, shards, false, func(t *testing.T, d *deployment, g harness.Group) {
				d.block(firstMap)
				for _, n := range d.Nodes {
					n.Must("CONFIG", "SET", "maxmemory", "1048576")
				}
				full := func(key, value string) bool {
					_, err := g[0].Do("SET", key, value)
					return strings.HasPrefix(fmt.Sprint(err), "OOM")
				}
				for _, tag := range keyOfEachShard {
					for size, i := 32<<10, 0; size > 0; i++ {
						if full(fmt.Sprintf("{%s}%d", tag, i), strings.Repeat("x", size)) {
							size /= 4
						} else if i > 1000 {
							t.Fatal("the memory does not fill")
						}
					}
				}
				has := func(m configMap) {
					t.Helper()
					for _, n := range d.Nodes {
						if got := fmt.Sprint(n.Must("LIMIT", m.policy, "k", "PEEK")); !strings.HasPrefix(got, fmt.Sprintf("[1 %d ", m.limit)) {
							t.Errorf("%s replies %s under %v", n.Name, got, m)
						}
					}
				}
				d.reload(lowerMap, d.Nodes...)
				during(adoptionTime)
				has(lowerMap)
				d.apply(g[0], renamedMap.change())
				has(renamedMap)
				d.apply(g[0], embedded.Change{Rollback: true, Confirmed: true})
				has(lowerMap)
				d.stillBlocks()
			})
		})
	}
}
