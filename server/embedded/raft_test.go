package embedded

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// threeNodes configures a cluster whose nodes, and their hosts, are called n0 to n2.
func threeNodes(t *testing.T, sim *testnet.Network) [3]Config {
	configs := clusterAt(t, sim.Addr(), sim.Addr(), sim.Addr())
	for i := range configs {
		configs[i].Network = sim.Host(configs[i].Raft.NodeID)
	}
	return configs
}

func clusterAt(t *testing.T, join ...string) (configs [3]Config) {
	for i := range configs {
		configs[i] = Config{Dir: testnet.TempDir(t), Raft: Raft{
			NodeID: fmt.Sprint("n", i), Addr: join[i], Join: join, BootstrapExpect: 3, ElectionTimeout: 300 * time.Millisecond,
		}}
	}
	return configs
}

// leaderOf waits until one of the nodes leads, and returns its index.
func leaderOf(t *testing.T, nodes ...*Server) (i int) {
	t.Helper()
	testnet.Eventually(t, "there is a leader", func() bool {
		i = slices.IndexFunc(nodes, func(s *Server) bool { return s.group.Status().State == "leader" })
		return i >= 0
	})
	return i
}

// TestThreeNodesSurviveTheLossOfOne counts leases, because a request with an id may be repeated after a failover.
func TestThreeNodesSurviveTheLossOfOne(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		ctx := t.Context()
		configs := threeNodes(t, sim)
		var nodes [3]*Server
		for i := range nodes {
			nodes[i] = start(t, configs[i])
		}
		held := int64(0)
		useAll := func() {
			t.Helper()
			for i, s := range nodes {
				if isClosed(s.Done()) {
					continue
				}
				waitReady(t, s)
				for _, o := range []client.Options{{Direct: s}, {Dial: s.Dial}} {
					held++
					o.Failures = math.MaxInt
					c, r, err := clientOf(t, o), client.Result{}, error(nil)
					testnet.Eventually(t, "a decision", func() bool {
						r, err = c.Acquire(ctx, "k", 100, time.Hour, client.ID(fmt.Sprint(held)))
						return !errors.Is(err, client.ErrUnavailable)
					})
					if err != nil || r.Remaining != 100-held {
						t.Fatalf("node %d, lease %d: %+v, %v", i, held, r, err)
					}
				}
			}
		}
		useAll()
		for _, handOver := range []bool{false, true} {
			leader := leaderOf(t, nodes[:]...)
			if !handOver {
				ended, cancel := context.WithCancel(ctx)
				cancel()
				nodes[leader].group.Close(ended) // no time to hand over: to the others, a crash
			}
			if err := nodes[leader].Shutdown(ctx); err != nil {
				t.Fatal(err)
			}
			useAll()
			nodes[leader] = start(t, configs[leader])
			useAll()
		}
	})
}

func TestOnlyADirectClientOfAClusterRetries(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		configs := threeNodes(t, sim)
		node := start(t, configs[0])
		decided := make(chan error)
		go func() {
			_, err := clientOf(t, client.Options{Direct: node}).Limit(t.Context(), "token-bucket:5:1/s", "k")
			decided <- err
		}()
		time.Sleep(time.Second)
		start(t, configs[1])
		start(t, configs[2])
		if err := <-decided; err != nil {
			t.Errorf("a check before the election: %v", err)
		}

		single := clientOf(t, client.Options{Direct: start(t, Config{Durability: DurabilityNone})})
		_, each, err := single.LimitAll(t.Context(), client.For("concurrency:1:1m", "k"))
		if err == nil { // LimitAll takes a lease only under an ID
			t.Errorf("a check of a single server has an ID: %+v", each)
		}
	})
}

func TestANodeWithoutAQuorum(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		configs := threeNodes(t, sim)
		configs[0].Fail, configs[0].DecisionTimeout = FailClosed, 10*time.Millisecond
		var log logBuffer
		configs[0].Logger = log.logger()
		s := start(t, configs[0])
		if r, err := clientOf(t, client.Options{Direct: s}).Limit(t.Context(), "token-bucket:5:1/s", "k"); err != nil || r.Allowed || r.Reason != "closed" {
			t.Errorf("%+v, %v", r, err)
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if err := s.WaitReady(ended); !errors.Is(err, context.Canceled) || get(s.AdminHandler(), "/readyz").Code != 503 {
			t.Errorf("it is ready: %v", err)
		}
		if !strings.Contains(log.String(), "no decision can be made") {
			t.Errorf("the log is silent:\n%s", &log)
		}

		s = start(t, configs[1])
		defer s.Shutdown(ended) // without waiting for the abandoned command
		c := clientOf(t, client.Options{Direct: s, Timeout: time.Millisecond, Retry: -1})
		if _, err := c.Throttle(t.Context(), "k", 5, "1/s"); !errors.Is(err, client.ErrUnavailable) || c.Stats().Late != 1 {
			t.Errorf("the client's timeout: %v, %+v", err, c.Stats())
		}
	})
}
