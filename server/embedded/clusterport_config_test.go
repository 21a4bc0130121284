package embedded

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestClusterOptionsAreChecked(t *testing.T) {
	const addr = "127.0.0.1:7390"
	for want, c := range map[string]Config{
		"give Config.ClusterAddr too":      {ClusterAdvertise: "a:1"},
		"is a unix socket":                 {ClusterAddr: "unix:/s"},
		"is not an address":                {ClusterAddr: "7390"},
		"a port of their own":              {ClusterAddr: addr, Addrs: []string{addr}},
		"a certificate is needed":          {ClusterAddr: "tls:" + addr},
		"want one host:port":               {ClusterAddr: addr, ClusterAdvertise: "a,b:1"},
		`"a b:1" is not an address`:        {ClusterAddr: addr, ClusterAdvertise: "a b:1"},
		"clients cannot connect to [::]:1": {ClusterAddr: addr, ClusterAdvertise: "[::]:1"},
		"clients cannot connect to a:0":    {ClusterAddr: addr, ClusterAdvertise: "a:0"},
		"has none":                         {ClusterAddr: addr, ClusterAdvertise: "tls:a:1"},
		"a sidecar has no slots":           {ClusterAddr: addr, Upstream: Upstream{Addrs: []string{"127.0.0.1:1"}}},
	} {
		if err := c.Validate(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestFollowersRedirectToALeaderThatHasAClusterPort(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		var nodes []*Server
		for i, c := range threeNodes(t, sim) {
			if i < 2 {
				c.ClusterAddr = "127.0.0.1:0"
			}
			if i == 1 {
				c.ClusterAdvertise = "second.example:7390"
			}
			nodes = append(nodes, start(t, c))
		}
		asked := redis.NewClient(&redis.Options{Addr: nodes[0].Addrs().Cluster.String(), Dialer: sim.Host("client").Dial, ReadTimeout: patience, MaxRetries: -1})
		defer asked.Close()
		first, second := asked.Options().Addr, "second.example:7390"
		for _, c := range []struct {
			leader int
			nodes  []string
			reply  string
		}{{1, []string{second, first}, "MOVED 15495 " + second}, {2, []string{first, second}, "redis: nil"}, {0, []string{first, second}, "redis: nil"}} {
			admin := redisOf(t, nodes[c.leader])
			testnet.Eventually(t, fmt.Sprint("node 0 describes ", c), func() bool {
				if l := nodes[0].group.Status().Leader; l == nil || l.NodeID != fmt.Sprint("n", c.leader) {
					admin.Do(t.Context(), "RAFT", "TRANSFER", fmt.Sprint("n", c.leader))
					return false
				}
				shards, is := asked.ClusterShards(t.Context()).Val(), func(n redis.Node, addr string) bool { return fmt.Sprint(n.Endpoint, ":", n.Port) == addr }
				return len(shards) == 1 && slices.EqualFunc(shards[0].Nodes, c.nodes, is) && fmt.Sprint(asked.Get(t.Context(), "a").Err()) == c.reply
			})
		}
	})
}
