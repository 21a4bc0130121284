//go:build integration

package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// readMicros replies TIME in microseconds, and fails if a second call differs.
const readMicros = `local t, u = redis.call('TIME'), redis.call('TIME')
assert(t[1] == u[1] and t[2] == u[2])
return t[1] * 1000000 + t[2]`

// scriptTimes sends a pipeline and returns the integers among its replies, including those of EXEC.
func scriptTimes(c *harness.Cluster, n *harness.Node, commands ...[]string) (micros []int64) {
	c.T.Helper()
	conn := c.Conn(harness.Operator, n.Addr())
	defer conn.Close()
	if err := conn.Send(testnet.Patience, commands...); err != nil {
		c.T.Fatal(err)
	}
	replies, err := conn.Receive(len(commands))
	if err != nil {
		c.T.Fatal(err)
	}
	for _, reply := range replies {
		switch reply := reply.(type) {
		case int64:
			micros = append(micros, reply)
		case []any:
			for _, item := range reply {
				micros = append(micros, item.(int64))
			}
		case harness.ReplyError:
			c.T.Fatal(reply)
		}
	}
	return micros
}

// wantRisingTimes checks that scripts sent through each node read rising microseconds, near the true time plus offset.
func wantRisingTimes(c *harness.Cluster, when string, g harness.Group, key string, offset time.Duration) {
	c.T.Helper()
	eval := []string{"EVAL", readMicros, "1", key}
	readOnly := []string{"EVAL_RO", readMicros, "1", key}
	var micros []int64
	for _, n := range g {
		micros = append(micros, scriptTimes(c, n, eval, eval, []string{"MULTI"}, eval, eval, []string{"EXEC"})...)
		micros = append(micros, scriptTimes(c, n, readOnly, readOnly)...)
		micros = append(micros, scriptTimes(c, n, []string{"FLUSHALL"}, eval)...)
	}
	distinct := slices.Compact(slices.Clone(micros))
	if !slices.IsSorted(micros) || len(distinct) != 7*len(g) {
		c.T.Fatalf("%s: scripts read %v, want %d rising times", when, micros, 7*len(g))
	}
	last := time.UnixMicro(slices.Max(micros))
	if off := time.Until(last) - offset; off.Abs() > 100*time.Millisecond {
		c.T.Errorf("%s: TIME is off by %v", when, off)
	}
}

// simulateNodeAndGroup runs f on a single node and on a Raft group. Neither is started.
func simulateNodeAndGroup(t *testing.T, f func(t *testing.T, c *harness.Cluster, g harness.Group)) {
	t.Run("single", func(t *testing.T) {
		harness.Simulate(t, func(t *testing.T, c *harness.Cluster) { f(t, c, harness.Group{c.Add("n")}) })
	})
	t.Run("raft", func(t *testing.T) {
		harness.Simulate(t, func(t *testing.T, c *harness.Cluster) { f(t, c, c.AddGroup("n", 3)) })
	})
}

// startAndAwaitWrites starts a single node or a cluster, and waits out the election, so that Must sends the next command once.
func startAndAwaitWrites(g harness.Group) {
	g.Start()
	for _, n := range g {
		n.Must("DEL", "k")
	}
}

func TestScriptTimeIsUniqueAndFollowsTheWallClock(t *testing.T) {
	simulateNodeAndGroup(t, func(_ *testing.T, c *harness.Cluster, g harness.Group) {
		startAndAwaitWrites(g)
		var offset time.Duration
		for _, step := range []time.Duration{0, -time.Hour, 0, 2 * time.Hour, -time.Hour} {
			stepClocks(g, step)
			offset += step
			<-time.After(clockCheck)
			wantRisingTimes(c, "after a step of "+step.String(), g, "k", offset)
		}
		if len(g) > 1 {
			old := g.AwaitLeader()
			old.Kill()
			g.AwaitLeader(old)
			g.AwaitServing()
			wantRisingTimes(c, "after a failover", g.Without(old), "k", 0)
		}
		for _, n := range g {
			n.Stop()
		}
		startAndAwaitWrites(g)
		wantRisingTimes(c, "after a restart", g, "k", 0)
	})
}

func TestScriptTimeIsUniqueInEachShard(t *testing.T) {
	harness.Simulate(t, func(_ *testing.T, c *harness.Cluster) {
		nodes := startShardsOneAhead(c, 1)
		for _, key := range keyOfEachShard {
			wantRisingTimes(c, "key "+key, nodes, key, 0)
		}
	})
}

func TestScriptTimeUnderTheDebugClock(t *testing.T) {
	simulateNodeAndGroup(t, func(t *testing.T, c *harness.Cluster, g harness.Group) {
		eval := []string{"EVAL", readMicros, "0"}
		wantStopped := func(at int64) {
			t.Helper()
			for _, n := range slices.Concat(g, g) {
				got := scriptTimes(c, n, []string{"MULTI"}, eval, eval, []string{"EXEC"})
				if want := []int64{at, at + 1}; !slices.Equal(got, want) {
					t.Errorf("through %s: scripts read %v, want %v", n.Name, got, want)
				}
			}
		}
		setClock := func(to string) {
			for _, n := range g {
				n.Must("DEBUG", "CLOCK", to)
			}
		}
		for _, n := range g {
			n.Config.EnableDebugCommand = true
			n.Config.DebugClock = new(int64(1e17))
		}
		startAndAwaitWrites(g)
		wantStopped(1e14)
		setClock("REAL")
		wantRisingTimes(c, "when the clock runs again", g, "k", 0)
		setClock("2000000000000000000")
		wantStopped(2e15)
		setClock("REAL")
		// A Raft log keeps the later time, whereas a single node that has written nothing forgets it.
		decisionTime := time.Unix(0, g[0].Must("DEBUG", "STAMP").(int64))
		wantRisingTimes(c, "after a stop in the future", g, "k", time.Until(decisionTime))
	})
}
