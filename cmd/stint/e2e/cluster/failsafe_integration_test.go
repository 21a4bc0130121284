//go:build integration && unix

package cluster

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/health"
)

// failingBy starts three nodes with a failure mode, the policy api, its spent key "spent" and its blocked key "bad".
func failingBy(c *harness.Cluster, mode embedded.FailMode, change func(*embedded.Config)) harness.Group {
	g := c.AddGroup("n", 3)
	for _, n := range g {
		n.Config.Fail = mode
		if change != nil {
			change(&n.Config)
		}
	}
	g.Start()
	g.AwaitReady()
	for _, line := range []string{"POLICY SET api 3 1/d", "LIMIT api spent 3", "OVERRIDE SET api bad BLOCK", "OVERRIDE SET api 10.0.0.0/8 BLOCK"} {
		g[0].Must(strings.Fields(line)...)
	}
	return g
}

// reasonAt returns the reason of a LIMIT, or its error.
func reasonAt(n *node, args ...string) string {
	reply, err := n.Do(append([]string{"LIMIT"}, args...)...)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(reply.([]any)[5])
}

// awaitImmediateMode waits until a node without a quorum no longer waits for a leader.
func awaitImmediateMode(c *harness.Cluster, n *node) {
	c.Eventually("the failure mode answers at once", func() bool {
		began := time.Now()
		return reasonAt(n, "api", "other", "0") == string(n.Config.Fail) && time.Since(began) < 10*time.Millisecond
	})
}

func pageOf(n *node, path string) (int, string) {
	w, h := httptest.NewRecorder(), n.Server().Handler()
	if path == "/metrics" {
		h = n.Server().AdminHandler()
	}
	h.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost"+path, nil))
	return w.Code, w.Body.String()
}

func TestGoClientLeavesACutOffNode(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := failingBy(c, embedded.FailOpen, nil)
		g[0].Must("THROTTLE", "bucket", "1", "1/d")
		c.Isolate(g[0].Name, g.Names()...)
		awaitImmediateMode(c, g[0])
		g[1:].AwaitServing()
		connect := func() *client.Client {
			limits, err := client.New(client.Options{Addrs: g.Addrs(), Dial: c.Dialer("app"), Mode: client.Closed})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { limits.Close() })
			return limits
		}
		if r, err := connect().Limit(t.Context(), "api", "spent"); err != nil || r.Reason != "quota" {
			t.Errorf("LIMIT: %+v, %v", r, err)
		}
		if r, err := connect().Throttle(t.Context(), "bucket", 1, "1/d"); err != nil || r.Reason != "quota" {
			t.Errorf("THROTTLE: %+v, %v", r, err)
		}
		g[1].Kill()
		g[2].Kill()
		limits := connect()
		for range 10 {
			if r, err := limits.Limit(t.Context(), "api", "spent"); err != nil || r.Reason != "open" {
				t.Fatalf("without a quorum, the node's mode must answer: %+v, %v, %+v", r, err, limits.Stats())
			}
		}
	})
}

func TestSidecarLeavesACutOffNode(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := failingBy(c, embedded.FailOpen, func(c *embedded.Config) { c.DecisionTimeout = 50 * time.Millisecond })
		sidecar := c.AddSidecar("sidecar", g)
		sidecar.Config.DecisionTimeout = 10 * time.Second // outlasts an election
		sidecar.Start()
		sidecar.Must("LIMIT", "api", "spent")
		used := sidecar.Info("INFO")["upstream_node"]
		for _, n := range g {
			if n.Addr() != used {
				continue
			}
			if g.Leader() == n {
				n.Must("RAFT", "TRANSFER")
				g.AwaitLeader(n)
				g.AwaitServing()
			}
			c.Isolate(n.Name, g.Names()...)
		}
		c.Eventually("the sidecar uses another node", func() bool {
			if got := reasonAt(sidecar, "api", "spent"); got != "quota" && !strings.HasPrefix(got, "INDETERMINATE") {
				t.Fatalf("a spent key gets %s", got)
			}
			now := sidecar.Info("INFO")["upstream_node"]
			return now != used && now != ""
		})
	})
}

func TestCallersUpholdTheBlocksThatTheyWereTold(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := failingBy(c, embedded.FailError, nil)
		g[0].Must("OVERRIDE", "SET", "api", "pardoned", "BLOCK")
		sidecar := c.AddSidecar("sidecar", g)
		sidecar.Config.Fail = embedded.FailOpen
		sidecar.Start()
		limits, err := client.New(client.Options{Addrs: g.Addrs(), Dial: c.Dialer("app"), Mode: client.Open})
		if err != nil {
			t.Fatal(err)
		}
		defer limits.Close()
		want := func(key, reason string) {
			t.Helper()
			if r, err := limits.Limit(t.Context(), "api", key); err != nil || r.Reason != reason {
				t.Errorf("the client, %s: %+v, %v, want %s", key, r, err, reason)
			}
			if got := reasonAt(sidecar, "api", key); got != reason {
				t.Errorf("the sidecar, %s: %s, want %s", key, got, reason)
			}
		}
		want("bad", "blocked")
		want("pardoned", "blocked")
		g[0].Must("OVERRIDE", "DEL", "api", "pardoned", "BLOCK")
		want("pardoned", "ok")
		for _, n := range g {
			n.Kill()
		}
		c.Eventually("the upstream is down", func() bool { return sidecar.Info("INFO")["upstream_up"] == "0" })
		want("bad", "blocked")
		want("pardoned", "open")
		if code, body := pageOf(sidecar, "/limit/api/bad"); code != 429 {
			t.Errorf("HTTP: %d %s", code, body)
		}
		if all, _, err := limits.LimitAll(t.Context(), client.For("api", "k"), client.For("api", "bad")); err != nil || all.Reason != "blocked" {
			t.Errorf("LimitAll: %+v, %v", all, err)
		}
	})
}

func problemsOf(n *node) (names string) {
	for _, p := range health.Judge(health.Info(n.Info("INFO"))) {
		names += p.Name + " "
	}
	return names
}

func TestALostShardKeepsNetworkBlocksAndShowsInTheSidecar(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g, second := failingBy(c, embedded.FailOpen, nil), c.AddGroup("s", 1)
		second.Start()
		second.AwaitServing()
		g.AddShard(second)
		c.Eventually("slots have moved", func() bool {
			_, _ = g[0].Do("SHARDS", "REBALANCE", "TOKEN", "test")
			return strings.Contains(g[0].Info("INFO")["shard2"], "slots=8192")
		})
		sidecar := c.AddSidecar("sidecar", g)
		sidecar.Start()
		sidecar.Must("LIMIT", "api", "k")
		second[0].Kill()
		c.Eventually("the idle sidecar has a problem", func() bool { return strings.Contains(problemsOf(sidecar), "upstream_degraded") })
		lost := 0
		for i := range 8 {
			key := fmt.Sprint("key", i)
			if reasonAt(g[0], "api", key) == "open" {
				lost++
			}
			if got := reasonAt(g[0], "api", key, "FROM", "10.1.2.3"); got != "blocked" {
				t.Errorf("%s from a blocked network: %s", key, got)
			}
		}
		if lost == 0 {
			t.Error("no key was on the lost shard")
		}
	})
}

func TestSidecarReportsAFullUpstream(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		up := c.Add("up")
		up.Config.MaxMemory = 1 << 20
		up.Start()
		up.Must("POLICY", "SET", "api", "3", "1/d", "FAIL", "open")
		sidecar := c.AddSidecar("sidecar", harness.Group{up})
		sidecar.Start()
		for i := 0; reasonAt(sidecar, "api", fmt.Sprint(i, strings.Repeat("k", 4000))) != "open"; i++ {
			if i > 2000 {
				t.Fatal("the upstream does not fill up")
			}
		}
		if got := problemsOf(sidecar); !strings.Contains(got, "upstream_degraded") {
			t.Errorf("problems: %q", got)
		}
		up.Must("FLUSHALL")
		up.Must("CONFIG", "SET", "maxmemory", "0")
		c.Eventually("the sidecar is healthy", func() bool { return problemsOf(sidecar) == "" })
	})
}

func TestFailureModeMetricsStartAtZeroAndEndWhenIdle(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := failingBy(c, embedded.FailOpen, nil)
		has := func(series string) bool {
			_, all := pageOf(g[0], "/metrics")
			return strings.Contains(all, series+"\n")
		}
		c.Eventually("the series exist", func() bool {
			return has(`stint_failed_decisions_total{mode="open",policy="api"} 0`) && has(`stint_failed_decisions_total{mode="open",policy="fixed-window"} 0`)
		})
		c.Isolate(g[0].Name, g.Names()...)
		awaitImmediateMode(c, g[0])
		if !has(`stint_fail_mode_active{mode="open",policy="api"} 1`) {
			t.Error("the gauge does not show the outage")
		}
		c.Heal()
		c.Eventually("the gauge is 0", func() bool { return has(`stint_fail_mode_active{mode="open",policy="api"} 0`) })
	})
}

func TestRulesFailByTheirModeBeforeTheirRecordsAreStored(t *testing.T) {
	rules := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(rules, []byte("rules:\n- {name: login, key: ip, limit: fixed-window 3 1h, fail: local}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		const minute = int64(1_700_006_460e9) // one minute into an hour
		g := c.AddGroup("n", 3)
		for _, n := range g {
			n.Config.RulesFile, n.Config.EnableDebugCommand, n.Config.DebugClock = rules, true, new(minute)
		}
		g.Start()
		leader := g.AwaitLeader()
		leader.Must("LIMIT", "@login", "ip=192.0.2.1", "3")
		c.Isolate(leader.Name, g.Names()...)
		var reply any
		c.Eventually("the mode answers", func() bool {
			reply, _ = leader.Do("LIMIT", "@login", "ip=192.0.2.1")
			return strings.Contains(fmt.Sprint(reply), "local")
		})
		if got, want := fmt.Sprint(reply), "[0 1 0 3540000 3540000 local]"; got != want {
			t.Errorf("%s, want %s", got, want)
		}
		if code, body := pageOf(leader, "/check"); code != 429 {
			t.Errorf("the earlier usage is ignored: %d %s", code, body)
		}
	})
}
