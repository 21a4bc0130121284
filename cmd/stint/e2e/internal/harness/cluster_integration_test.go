//go:build integration && unix

package harness

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/server/embedded"
)

func TestAClusterCountsThroughCutsAndCrashes(t *testing.T) {
	t.Run("simulated", func(t *testing.T) { Simulate(t, countThroughCutsAndCrashes) })
	t.Run("processes", func(t *testing.T) { countThroughCutsAndCrashes(t, Processes(t)) })
}

func countThroughCutsAndCrashes(t *testing.T, c *Cluster) {
	g := c.AddGroup("n", 3)
	for _, n := range g {
		n.Config.Raft.ElectionTimeout = 400 * time.Millisecond
	}
	g.Start()
	g.AwaitServing()
	old := g.AwaitLeader()
	old.Must("SET", "k", "1")
	c.Isolate(old.Name, g.Names()...)
	g.AwaitLeader(old).Must("SET", "k", "2")
	if reply, err := old.Do("GET", "k"); OutcomeOf(err) == Decided {
		t.Errorf("a node that is cut off replies %v, %v", reply, err)
	}
	c.Heal()
	for _, n := range g {
		n.Kill()
	}
	g.Start()
	if got := old.Must("GET", "k"); got != "2" {
		t.Errorf("k = %v", got)
	}
}

func TestAProcessGetsItsConfigAsFlags(t *testing.T) {
	n := DirectProcesses(t).Add("n")
	n.Config = embedded.Config{
		Addrs: n.Config.Addrs, Unprotected: true, Watch: true, IdleTimeout: 90 * time.Second, MaxMemory: 2 << 20,
		SlowlogMaxLen: new(0), HTTPHeaders: []string{"ratelimit", "x-ratelimit"},
	}
	n.Args = []string{"--max-clients=77"}
	want := strings.Fields("--addr=" + n.Addr() + " --idle-timeout=1m30s --protected-mode=no --durability=none --max-memory=2097152" +
		" --watch --http-headers=ratelimit,x-ratelimit --slowlog-max-len=0 --max-clients=77")
	if got := n.Flags(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	n.Start()
	if got := Fields(n.Must("CONFIG", "GET", "maxclients"))["maxclients"]; got != "77" {
		t.Errorf("maxclients = %v", got)
	}
	n.Pause()
	n.Stop()

	n.Args = []string{"--interval=never"}
	if err := n.TryStart(); err == nil || !strings.Contains(n.Log(), "--interval") {
		t.Errorf("with a wrong flag: %v\n%s", err, n.Log())
	}
}
