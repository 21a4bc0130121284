//go:build integration && unix

package cluster

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/health"
)

func adminStatus(n *node, path string) int {
	w := httptest.NewRecorder()
	n.Server().AdminHandler().ServeHTTP(w, httptest.NewRequest("GET", "http://localhost"+path, nil))
	return w.Code
}

// checkExcluded waits until a node is excluded, and checks that only operators can still use it.
func checkExcluded(t *testing.T, c *harness.Cluster, n *node, why string) {
	t.Helper()
	refuses := func(err error) bool {
		return harness.OutcomeOf(err) == harness.NotApplied && strings.Contains(err.Error(), why)
	}
	begun := time.Now()
	c.Eventually("PING fails", func() bool { _, err := n.Do("PING"); return refuses(err) })
	if took := time.Since(begun); took > 2*time.Second {
		t.Errorf("the node has served for %v", took)
	}
	for _, line := range []string{"LIMIT api spent", "THROTTLE k 1 1/d", "GET k", "EVAL return 0"} {
		w := c.Conn(harness.Operator, n.Addr())
		if reply, err := w.Do(time.Second, strings.Fields(line)...); !refuses(err) {
			t.Errorf("%s: %v, %v", line, reply, err)
		}
		if _, err := w.Receive(1); !errors.Is(err, io.EOF) {
			t.Errorf("the connection after %s: %v", line, err)
		}
		w.Close()
	}
	if reply, err := n.Do("SENTINEL", "get-master-addr-by-name", "mymaster"); err == nil {
		t.Errorf("it names the master %v", reply)
	}
	w := c.Conn(harness.Operator, n.Config.ClusterAddr)
	defer w.Close()
	if reply, err := w.Do(time.Second, "CLUSTER", "SLOTS"); harness.OutcomeOf(err) != harness.NotApplied {
		t.Errorf("it describes the cluster: %v, %v", reply, err)
	}
	for path, want := range map[string]int{"/readyz": 503, "/readyz?serving": 503, "/healthz": 200, "/metrics": 200} {
		if got := adminStatus(n, path); got != want {
			t.Errorf("%s: %d, want %d", path, got, want)
		}
	}
	if code, _ := pageOf(n, "/healthcheck"); code != 500 {
		t.Errorf("/healthcheck: %d", code)
	}
	if problems := health.Judge(health.Info(n.Info("INFO"))); len(problems) == 0 || !problems[0].Bad || !strings.Contains(problems[0].Text, why) ||
		strings.Contains(problems[0].Text, "Meanwhile") {
		t.Errorf("stint status: %v", problems)
	}
	n.Must("RAFT", "SERVER", "LIST")
}

func TestARemovedNodeServesNoClients(t *testing.T) {
	const why = "was removed from the cluster"
	for _, while := range []string{"following", "leading", "down", "cut off"} {
		t.Run(while, func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				g := failingBy(c, embedded.FailOpen, func(n *embedded.Config) { n.ClusterAddr = c.Addr() })
				leader := g.AwaitLeader()
				gone := g.Without(leader)[0]
				switch while {
				case "leading":
					gone = leader
				case "down":
					gone.Kill()
				case "cut off":
					c.Isolate(gone.Name, g.Names()...)
				}
				if _, err := leader.Do("RAFT", "SERVER", "REMOVE", gone.Name); err != nil {
					t.Fatal(err)
				}
				time.Sleep(map[string]time.Duration{"cut off": 10 * time.Second}[while]) // the leader stops trying to tell it
				c.Heal()
				g.Start()
				checkExcluded(t, c, gone, why)

				gone.Kill()
				c.Isolate(gone.Name, g.Names()...)
				gone.Start()
				if got := reasonAt(gone, "api", "spent"); !strings.Contains(got, why) {
					t.Errorf("after a restart without contact: %s", got)
				}

				c.Heal()
				c.Eventually("it is added again", func() bool { // the first attempt may meet a dead connection
					_, err := g.Without(gone)[0].Do("RAFT", "SERVER", "ADD", gone.Name, gone.Config.Raft.Advertise)
					return err == nil
				})
				c.Eventually("it is ready again", func() bool { return adminStatus(gone, "/readyz") == 200 })
				if got := reasonAt(gone, "api", "spent"); got != "quota" || gone.Must("PING") != "PONG" {
					t.Errorf("after it was added again: %s", got)
				}
				gone.Kill()
				c.Isolate(gone.Name, g.Names()...)
				gone.Start()
				awaitImmediateMode(c, gone) // as any member that is cut off
			})
		})
	}
}

func TestARemovedNodeClosesItsConnections(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		rules := filepath.Join(t.TempDir(), "rules.yaml")
		if err := os.WriteFile(rules, []byte("rules:\n  - {name: login, match: {path: /login}, limit: 5 1/m, fail: local}\n  - {name: all, policy: api}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		g := failingBy(c, embedded.FailOpen, func(n *embedded.Config) { n.HTTPAddr, n.GRPCAddr, n.RulesFile = c.Addr(), c.Addr(), rules })
		gone, dial := g.AwaitLeader(), c.Dialer(harness.Operator)
		idle := c.Conn(harness.Operator, gone.Addr())
		defer idle.Close()
		if _, err := idle.Do(time.Minute, "SUBSCRIBE", "+switch-master"); err != nil {
			t.Fatal(err)
		}
		envoy, err := grpc.NewClient("passthrough:///"+gone.Config.GRPCAddr, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, "tcp", addr) }))
		if err != nil {
			t.Fatal(err)
		}
		defer envoy.Close()
		if reply, err := gone.Do("RAFT", "SERVER", "REMOVE", gone.Name); reply != "OK" {
			t.Fatalf("the reply of the node that removes itself: %v, %v", reply, err)
		}
		for err = nil; err == nil; {
			_, err = idle.Receive(1)
		}
		if !errors.Is(err, io.EOF) {
			t.Errorf("an idle connection: %v", err)
		}

		if r, err := healthpb.NewHealthClient(envoy).Check(t.Context(), new(healthpb.HealthCheckRequest)); r.GetStatus() != healthpb.HealthCheckResponse_NOT_SERVING {
			t.Errorf("gRPC health: %v, %v", r, err)
		}
		c.Eventually("the gRPC connection is closed", func() bool { return envoy.GetState() != connectivity.Ready })

		web := &http.Transport{DialContext: dial}
		defer web.CloseIdleConnections()
		// A gateway may fail open after an error, so a limit that would deny without a quorum still does.
		for path, mode := range map[string]string{"/limit/api/spent": "", "/check/": "", "/check/login": "closed"} {
			r, err := (&http.Client{Transport: web}).Post("http://"+gone.Config.HTTPAddr+path, "", nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Body.Close()
			if got := r.Header.Get("X-RateLimit-Mode"); r.StatusCode != 503 || !r.Close || got != mode {
				t.Errorf("%s: %s, closes %v, mode %q", path, r.Status, r.Close, got)
			}
		}
	})
}

func TestAWipedShardServesNoClientsUntilItIsAddedAgain(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 3}, func(_ int, n *node) { n.Config.Fail = embedded.FailOpen })
		first, wiped := s.shard(1).nodes, s.shard(2).nodes
		s.finish(first[0], rebalance)
		for _, n := range wiped {
			n.Kill()
			n.Wipe()
		}
		wiped.Start()
		wiped.AwaitLeader()
		for _, n := range wiped {
			checkExcluded(t, b.Cluster, n, "other shards expect a shard at this address, number 2")
		}
		s.finish(first[0], removal(2, "LOST"))
		time.Sleep(time.Minute)
		checkExcluded(t, b.Cluster, wiped[0], "other shards expect a shard at this address, number 2") // it would still be a second limiter

		first.AddShard(wiped)
		first[0].Must("SET", "k", "1")
		for _, n := range wiped {
			s.Eventually("it is ready", func() bool { return adminStatus(n, "/readyz") == 200 })
			if got := n.Must("GET", "k"); got != "1" {
				t.Errorf("node %s has %v", n.Name, got)
			}
		}
	})
}

func TestAClusterThatWaitsToBecomeAShardServesNoClients(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := c.AddGroup("n", 1)
		g[0].Config.Fail, g[0].Config.Raft.AwaitShard, g[0].Config.ClusterAddr = embedded.FailOpen, true, c.Addr()
		g.Start()
		g.AwaitServing()
		checkExcluded(t, c, g[0], "stint shards add")
	})
}

// Its own policies and rules may differ from those of the first shard, and would limit nothing there.
func TestAnAddedShardServesNoClientsUntilItHasThePolicies(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		first, added := c.AddGroup("a", 1), c.AddGroup("b", 1)
		n := added[0]
		n.Config.Fail, n.Config.Raft.AwaitShard, n.Config.ClusterAddr = embedded.FailOpen, true, c.Addr()
		for _, g := range []harness.Group{first, added} {
			g.Start()
			g.AwaitServing()
		}
		first[0].Must("POLICY", "SET", "api", "fixed-window", "1", "1d")

		c.SetFault(n.Name, first[0].Name, testnet.Fault{Hold: true, RequestsOnly: true})
		first.AddShard(added)
		c.Eventually("it has its ID", func() bool { return n.Info("INFO")["shard_id"] == "2" })
		checkExcluded(t, c, n, "stint shards add")

		c.Heal()
		c.Eventually("it is ready", func() bool { return adminStatus(n, "/readyz") == 200 })
		if _, err := n.Do("LIMIT", "api", "alice"); err != nil {
			t.Errorf("once it is ready: %v", err)
		}
	})
}
