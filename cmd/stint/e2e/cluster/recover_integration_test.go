//go:build unix && integration

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/tools"
)

// outage is a cluster that has counted some units, and loses nodes.
type outage struct {
	*harness.Cluster
	g harness.Group
}

func newOutage(c *harness.Cluster, size int) outage {
	o := outage{c, c.AddGroup("n", size)}
	o.g.Start()
	o.g.AwaitServing()
	o.count()
	return o
}

// count takes one unit, and waits until all running nodes have the entry.
func (o outage) count() {
	leader := o.g.AwaitLeader()
	leader.Must("INCR", "units")
	last := leader.Info("RAFT", "INFO").Int("last_log_index")
	for _, n := range o.g {
		o.Eventually(n.Name+" has the entry", func() bool { return !n.Running() || n.Info("RAFT", "INFO").Int("applied_index") >= last })
	}
}

// lose kills nodes, and waits until the others have no leader.
func (o outage) lose(nodes ...*harness.Node) {
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range o.g {
		o.Eventually(n.Name+" has no leader", func() bool { return n.Info("RAFT", "INFO")["leader_id"] == "" })
	}
}

// recover runs stint recover with the environment of a node's pod. answer is typed at a terminal, unless it is empty.
func (o outage) recover(n *harness.Node, args, answer string, code int, want ...string) {
	o.T.Helper()
	var out strings.Builder
	g := &cli.Program{Ready: func() error { return nil }}
	g.Add(tools.Recover())
	got := g.Run(&cli.Process{
		Args:    append([]string{"recover"}, strings.Fields(args)...),
		Environ: []string{"STINT_ADDR=" + n.Addr(), "STINT_DIR=" + n.Config.Dir, "STINT_JOIN=" + strings.Join(n.Config.Raft.Join, ",")},
		Stdin:   strings.NewReader(answer), Attended: answer != "", Stdout: &out, Stderr: &out, Dial: o.Dialer(n.Name),
	})
	for _, text := range want {
		if got != code || !strings.Contains(out.String(), text) {
			o.T.Fatalf("stint recover %s on %s: exit code %d, want %d and %q:\n%s", args, n.Name, got, code, text, &out)
		}
	}
}

// awaitExit waits for a node to end by itself.
func (o outage) awaitExit(n *harness.Node) {
	o.T.Helper()
	select {
	case <-n.Server().Done():
	case <-time.After(time.Minute):
		o.T.Fatalf("%s does not exit", n.Name)
	}
	n.Kill()
}

// expect waits for a number of voters, and checks the count.
func (o outage) expect(n *harness.Node, voters int64, units int) {
	o.T.Helper()
	o.Eventually(fmt.Sprint(n.Name, " serves with ", voters, " voters"), func() bool {
		info := n.Info("RAFT", "INFO")
		return info["serving"] == "1" && info.Int("voters") == voters
	})
	if got := n.Must("GET", "units"); got != fmt.Sprint(units) {
		o.T.Errorf("%s has %v units, want %d", n.Name, got, units)
	}
}

func TestRecoverOnARunningSurvivor(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		o := newOutage(c, 3)
		survivor, wiped, lost := o.g[2], o.g[0], o.g[1]
		o.recover(survivor, "--yes", "", 1, "the cluster has a leader")
		o.lose(wiped, lost)
		wiped.Wipe()
		wiped.Start()
		o.recover(wiped, "--yes", "", 1, "this node has no data: run stint recover on n3")
		o.recover(survivor, "n1 n3 --yes", "", 1, "n1 has lost its data")
		o.recover(survivor, "n2 --yes", "", 1, "is not among the nodes to keep")
		o.recover(survivor, "n3 n9 --yes", "", 1, `no node "n9"`)
		o.recover(survivor, "", "", 1, "keep n3", "drop n1", "it has lost its data", "drop n2", "it does not respond", "give --yes")
		o.recover(survivor, "", "n\n", 1, "nothing is changed")
		survivor.Stop()
		survivor.Start()
		if log := survivor.Log(); strings.Contains(log, "recover") {
			t.Fatalf("a recovery that was not confirmed has left a request:\n%s", log)
		}

		o.recover(survivor, "", "y\n", 0, "The node exits in a moment")
		o.awaitExit(survivor)
		survivor.Start()
		o.expect(wiped, 2, 1)

		lost.Start()
		o.Eventually("the lost node is refused", func() bool {
			return strings.Contains(lost.Info("RAFT", "INFO")["why_not_serving"], "without this node")
		})
		o.recover(lost, "--yes", "", 1, "is in another cluster")
		lost.Stop()
		lost.Wipe()
		lost.Start()
		o.expect(lost, 3, 1)
		survivor.Stop()
		survivor.Start()
		o.expect(survivor, 3, 1)
	})
}

func TestRecoverOnAStoppedNode(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		o := newOutage(c, 3)
		n := o.g[0]
		o.recover(n, "--yes --dir "+t.TempDir(), "", 1, "holds no Raft log")
		n.Must("RAFT", "SNAPSHOT")
		n.Stop()
		o.g.AwaitLeader()
		o.recover(n, "--yes", "", 1, "the cluster has a leader")
		o.lose(o.g[1])
		o.recover(n, "--yes", "", 1, "2 of 3 voters (n1, n3)")
		o.lose(o.g[2])
		o.recover(n, "--yes --dir "+n.Config.Dir, "", 0, "keep n1", "Start the node")
		n.Start()
		o.expect(n, 1, 1)
	})
}

func TestRecoverKeepsSeveralSurvivors(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		o := newOutage(c, 5)
		ahead, behind := o.g[0], o.g[1]
		behind.Stop()
		o.g.AwaitServing()
		o.count()
		o.lose(o.g[2:]...)
		ahead.Stop() // if it has led, a replication that is backing off would still bring the other up to date
		ahead.Start()
		behind.Start()
		o.recover(behind, "--yes", "", 1, "has a longer log than this node: run stint recover there")
		o.recover(behind, "n2 --yes", "", 1, "has a longer log")
		o.recover(ahead, "--yes", "", 1, "has its data too", "stint recover n1 n2 on each")
		o.recover(ahead, "n1", "", 1, "drop n2", "it responds", "give --yes")
		o.recover(behind, "n1 n2 --yes", "", 0, "keep n1", "keep n2", "Run the same command")
		o.awaitExit(behind)
		behind.Start()
		o.recover(ahead, "n2 n1 --yes", "", 0, "it has recovered already")
		o.awaitExit(ahead)
		ahead.Start()
		o.expect(behind, 2, 2)
	})
}

func TestARequestForRecoveryDoesNotLinger(t *testing.T) {
	for why, meanwhile := range map[string]func(outage){
		"valid for 15m": func(outage) { <-time.After(16 * time.Minute) },
		"has a leader":  func(o outage) { o.g[1:].Start(); o.g.AwaitLeader() },
		"2 of 3 voters": func(o outage) { o.g[1].Start() },
	} {
		t.Run(why, func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				o := newOutage(c, 3)
				n := o.g[0]
				o.lose(o.g...)
				o.recover(n, "--yes", "", 0, "keep n1")
				meanwhile(o)
				n.Start()
				if log := n.Log(); !strings.Contains(log, "is discarded") || !strings.Contains(log, why) {
					t.Errorf("the log lacks %q:\n%s", why, log)
				}
				o.lose(o.g...)
				n.Start() // alone, which is how the request found it
				o.g.Start()
				o.expect(n, 3, 1)
			})
		})
	}
}

func TestRecoverAShard(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		first := c.AddGroup("first", 1)
		first.Start()
		first.AwaitServing()
		o := outage{c, c.AddGroup("n", 3)}
		o.g.Start()
		o.g.AwaitServing()
		first.AddShard(o.g)
		first[0].Must("SHARDS", "REBALANCE")
		o.Eventually("the slots have moved", func() bool { return strings.Contains(o.g[0].Info("INFO")["shard2"], "slots=8192,") })
		const keys = 20
		for i := range keys {
			first[0].Must("INCR", fmt.Sprint("k", i))
		}
		o.count()
		survivor := o.g.AwaitLeader()
		others := o.g.Without(survivor)
		o.lose(others...)
		for _, n := range others {
			n.Wipe()
			n.Config.Raft.AwaitShard = true
			n.Start()
		}
		o.recover(survivor, "--yes", "", 0, "keep "+survivor.Name)
		o.awaitExit(survivor)
		survivor.Start()
		o.expect(others[0], 3, 1)
		for i := range keys {
			o.Eventually("the first shard reaches every key", func() bool { got, _ := first[0].Do("GET", fmt.Sprint("k", i)); return got == "1" })
		}
	})
}

// TestRecoverBesideARunningProcess loses two of three directories, and runs the command as kubectl exec would.
func TestRecoverBesideARunningProcess(t *testing.T) {
	t.Parallel()
	o := newOutage(harness.DirectProcesses(t), 3)
	survivor, others := o.g[1], o.g.Without(o.g[1])
	o.lose(others...)
	for _, n := range others {
		n.Wipe()
		n.Start()
	}
	survivor.Must("CONFIG", "SET", "requirepass", "open-sesame")
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("open-sesame\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	code, stdout, stderr := harness.Run(t, harness.Command{
		Args: []string{"recover", "--yes"},
		Env:  []string{"STINT_ADDR=" + survivor.Addr(), "STINT_DIR=" + survivor.Config.Dir, "STINT_REQUIREPASS_FILE=" + password},
	})
	if code != 0 || !strings.Contains(stdout, "keep n2") {
		t.Fatalf("exit code %d:\n%s%s", code, stdout, stderr)
	}
	t.Log(stdout)
	// systemd's unit restarts the server after any code but 0 and 2.
	if code := survivor.Process().Wait(); code != 1 {
		t.Fatalf("the server exits with code %d, want 1", code)
	}
	survivor.Kill()
	survivor.Start()
	for _, n := range o.g {
		o.expect(n, 3, 1)
	}
}
