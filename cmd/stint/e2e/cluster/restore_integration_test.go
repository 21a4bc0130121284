//go:build integration && unix

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/health"
)

const awaitsBackup = "stint restore FILE --to ADDR"

// bulk is a value that makes a backup take several commands to send.
var bulk = strings.Repeat("0123456789abcde\n", 40_000)

// backupOf fills a new deployment, in which api:spent has no quota left, and returns the output of stint backup -.
func backupOf(b *testbed, kind string) string {
	b.T.Helper()
	g := harness.Group{b.Add("source")}
	if kind != "single" {
		g = b.AddGroup("source", 1)
	}
	g.Start()
	b.Eventually("the source serves", func() bool { return adminStatus(g[0], "/readyz") == 200 })
	for _, words := range [][]string{{"POLICY", "SET", "api", "3", "1/d"}, {"LIMIT", "api", "spent", "3"}, {"SET", "bulk", bulk}} {
		g[0].Must(words...)
	}
	sh := &shell{b: b, node: g[0]}
	if kind == "shards" {
		second := b.AddGroup("second", 1)
		second.Start()
		second.AwaitServing()
		g.AddShard(second)
		b.Eventually("the slots have moved", func() bool { return strings.Contains(fmt.Sprint(g[0].Do("SHARDS", "REBALANCE")), "done 1") })
	}
	code, backup, messages := sh.run("backup", "-")
	if code != 0 || !strings.Contains(messages, "to the standard output and verified it") {
		b.T.Fatalf("backup: exit code %d, %s", code, messages)
	}
	return backup
}

// awaiting adds a group that waits for a backup, and would admit everything by its failure mode.
func awaiting(b *testbed, size int) harness.Group {
	g := b.AddGroup("n", size)
	for _, n := range g {
		n.Config.Raft.AwaitRestore, n.Config.Fail, n.Config.MaxArgument = true, embedded.FailOpen, 4096
	}
	b.heal()
	return g
}

func piping(b *testbed, n *node, backup string) *shell {
	return &shell{b: b, node: n, stdin: strings.NewReader(backup)}
}

func awaitRestored(b *testbed, g harness.Group) {
	b.T.Helper()
	for _, n := range g {
		b.Eventually(n.Name+" is ready", func() bool { return adminStatus(n, "/readyz") == 200 })
		if got := reasonAt(n, "api", "spent"); got != "quota" || n.Must("GET", "bulk") != bulk {
			b.T.Errorf("%s lacks the state: %s", n.Name, got)
		}
	}
}

func uploadsOf(g ...*node) (paths []string) {
	for _, n := range g {
		found, _ := filepath.Glob(filepath.Join(n.Config.Dir, "import.stint*.new"))
		paths = append(paths, found...)
	}
	return paths
}

func TestAClusterAwaitsItsBackup(t *testing.T) {
	for kind, size := range map[string]int{"single": 3, "cluster": 1, "shards": 3} {
		t.Run(fmt.Sprint(kind, " into ", size), func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				backup, g := backupOf(b, kind), awaiting(b, size)
				g.Start()
				time.Sleep(5 * time.Second)
				for _, n := range g {
					if got := reasonAt(n, "api", "spent"); !strings.Contains(got, awaitsBackup) || !strings.Contains(n.Log(), awaitsBackup) {
						t.Errorf("%s does not say what to run: %s\n%s", n.Name, got, n.Log())
					}
					for path, want := range map[string]int{"/readyz": 503, "/readyz?serving": 503, "/healthz": 200} {
						if got := adminStatus(n, path); got != want {
							t.Errorf("%s: %d, want %d", path, got, want)
						}
					}
					if problems := health.Judge(health.Info(n.Info("INFO"))); len(problems) == 0 || !strings.Contains(problems[0].Text, awaitsBackup) {
						t.Errorf("stint status: %v", problems)
					}
				}

				var load sync.WaitGroup
				for _, n := range g {
					load.Go(func() {
						for range 100 {
							if got := reasonAt(n, "api", "spent"); got == "quota" {
								return
							} else if !strings.HasPrefix(got, "CLUSTERDOWN") {
								t.Errorf("%s has answered without the state: %s", n.Name, got)
							}
							time.Sleep(30 * time.Millisecond)
						}
					})
				}
				last := g[size-1]
				piping(b, last, backup).want(0, "where it is in force", "restore", "-")
				if got := reasonAt(last, "api", "spent"); got != "quota" {
					t.Errorf("when restore has returned: %s", got)
				}
				load.Wait()
				awaitRestored(b, g)
				if log := last.Log(); strings.Count(log, "RAFT RESTORE") != 1 {
					t.Errorf("want one audit line:\n%s", log)
				}

				piping(b, g[0], backup).want(1, "part of a cluster already", "restore", "-")
				piping(b, g[0], "").want(0, "nothing was restored", "restore", "/not/there", "--to", g[0].Addr(), "--if-awaited")
				for _, n := range g {
					n.Kill()
				}
				g.Start()
				awaitRestored(b, g)
			})
		})
	}
}

func TestAReplacementAwaitsNoBackup(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		backup, g := backupOf(b, "cluster"), awaiting(b, 3)
		g.Start()
		piping(b, g[0], backup).want(0, "in force", "restore", "-")
		awaitRestored(b, g)

		g[0].Kill()
		g[0].Wipe()
		b.Isolate(g[0].Name, g.Names()...)
		g[0].Start()
		piping(b, g[0], backup).want(1, "do not answer", "restore", "-")
		b.heal()
		piping(b, g[0], backup).want(1, "part of a cluster already", "restore", "-", "--wait", "1m")
		awaitRestored(b, g)

		g[0].Kill()
		g[0].Wipe()
		g[1].Kill()
		g[0].Start()
		b.Eventually("its failure mode answers in an outage", func() bool { return reasonAt(g[0], "api", "spent") == "open" })
	})
}

func TestOneAwaitingNodeHoldsTheBootstrap(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		backup, g := backupOf(b, "cluster"), awaiting(b, 3)
		g[0].Config.Raft.AwaitRestore, g[1].Config.Raft.AwaitRestore = false, false
		g.Start()
		time.Sleep(5 * time.Second)
		piping(b, g[0], backup).want(1, "without --await-restore", "restore", "-")
		piping(b, g[2], backup).want(0, "in force", "restore", "-")
		awaitRestored(b, g)
	})
}

func TestRestoreWaitsForTheNodes(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		backup, g := backupOf(b, "cluster"), awaiting(b, 3)
		var restore sync.WaitGroup
		restore.Go(func() {
			code, out, waits := piping(b, g[0], backup).run("restore", "-", "--wait", "1m", "--if-awaited")
			if code != 0 || !strings.Contains(out, "in force") || !strings.Contains(waits, "do not answer: "+g[2].Config.Raft.Advertise+"\n") {
				t.Errorf("exit code %d, %s%s", code, out, waits)
			}
		})
		for _, n := range g {
			time.Sleep(5 * time.Second)
			n.Start()
		}
		restore.Wait()
		awaitRestored(b, g)
	})
}

func TestOfTwoRestoresOneTakesEffect(t *testing.T) {
	for name, second := range map[string]int{"one node": 0, "two nodes": 1} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				backup, g := backupOf(b, "cluster"), awaiting(b, 3)
				g.Start()
				var restores sync.WaitGroup
				var said [2]string
				for i, n := range []*node{g[0], g[second]} {
					restores.Go(func() {
						_, out, errs := piping(b, n, backup).run("restore", "-", "--wait", "1m")
						said[i] = out + errs
					})
				}
				restores.Wait()
				if both := said[0] + said[1]; strings.Count(both, "where it is in force") != 1 || strings.Count(both, "NOTAWAITED") != 1 {
					t.Errorf("%q", said)
				}
				awaitRestored(b, g)
			})
		})
	}
}

func TestAFailedUploadLeavesNothing(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		backup, g := backupOf(b, "shards"), awaiting(b, 1)
		n := g[0]
		n.Config.MaxArgument = 0
		n.Start()
		w := b.connect(n)
		defer w.Close()
		step := func(want string, words ...string) {
			t.Helper()
			if got := fmt.Sprintln(w.Do(time.Minute, append([]string{"RAFT", "RESTORE"}, words...)...)); !strings.Contains(got, want) {
				t.Fatalf("RAFT RESTORE %.20q: %s, want %s", words, got, want)
			}
		}
		step("start one with RAFT RESTORE", "WRITE", "x")
		step("WRITE, COMMIT or nothing", "READ")
		step("wrong number", "WRITE")
		step("wrong number", "COMMIT", "x")
		for want, file := range map[string]string{"cannot be used": backup[:len(backup)-1], "several shards": backup} {
			step("OK")
			step("OK", "WRITE", file)
			step(want, "COMMIT")
			step("start one with RAFT RESTORE", "COMMIT")
		}

		step("OK")
		time.Sleep(5 * time.Second) // other exclusions close connections after a second
		step("OK", "WRITE", backup[:100])
		left := uploadsOf(n)
		if len(left) != 1 {
			t.Fatalf("uploads: %q", left)
		}
		w.Close()
		b.Eventually("the upload ends with its connection", func() bool { return uploadsOf(n) == nil })

		n.Kill()
		if err := os.WriteFile(left[0], []byte(backup[:100]), 0o600); err != nil {
			t.Fatal(err)
		}
		n.Start()
		if left := uploadsOf(n); left != nil {
			t.Errorf("after a crash: %q", left)
		}
		piping(b, n, backup).want(0, "restored shard 2 of the standard input", "restore", "-", "--shard", "2")
	})
}

func TestRestoreResetsTheClockOfAnUpload(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		source := b.Add("source")
		source.Config.DebugClock = new(time.Now().Add(8 * time.Hour).UnixNano())
		source.Config.EnableDebugCommand = true
		source.Start()
		source.Must("SET", "k", "v", "EX", "3600")
		_, backup, _ := (&shell{b: b, node: source}).run("backup", "-")
		g := awaiting(b, 1)
		g.Start()
		piping(b, g[0], backup).want(0, "the clock was set back", "restore", "-", "--reset-clock")
		time.Sleep(10 * time.Minute)
		if left := g[0].Must("TTL", "k").(int64); left < 2990 || left > 3000 {
			t.Errorf("%d s are left of an hour after 10 minutes", left)
		}
	})
}

func TestAwaitRestoreNeedsACluster(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		n := b.Add("single")
		n.Config.Raft.AwaitRestore = true
		if err := n.TryStart(); err == nil || !strings.Contains(err.Error(), "only to a cluster") {
			t.Errorf("a single server that awaits a backup: %v", err)
		}
	})
}
