package embedded

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/server/resp"
)

// pipelinedLimiter counts and adds without MULTI. In commands, KEY is the key and ID is unique to the client.
type pipelinedLimiter struct {
	commands string
	count    int // index of the command that lists the entries
	maxItems int // length of that list for the fifth client
}

var pipelinedLimiters = []pipelinedLimiter{
	{"ZREMRANGEBYSCORE KEY -inf 0;ZRANGE KEY 0 -1;ZADD KEY 1 ID;EXPIRE KEY 600", 1, 4},
	{"ZADD KEY 1 ID;ZREMRANGEBYSCORE KEY -inf 0;ZRANGEBYSCORE KEY 0 +inf;EXPIRE KEY 600", 2, 5},
	{"LRANGE KEY 0 -1;RPUSH KEY ID", 0, 4},
	{"HSET KEY ID 1;EXISTS KEY;HGETALL KEY", 2, 10},
	{strings.Repeat("GET {KEY}a;GET {KEY}b;", 7) + "SCARD KEY;SMEMBERS KEY;SADD KEY ID;GET {KEY}a", 15, 4},
	{"EVAL return 1 {KEY}a;ZADD KEY 1 ID;ZRANGE KEY 0 -1;EVAL return 1 {KEY}a", 2, 5},
}

// checkPipelinedLimiters has 30 clients of each limiter send their pipelines at once. The keys have the hash tag.
func checkPipelinedLimiters(t *testing.T, where, tag string, dial func() net.Conn) {
	t.Helper()
	for n, limiter := range pipelinedLimiters {
		key := fmt.Sprintf("{%s}%s%d", tag, strings.ReplaceAll(where, " ", "-"), n)
		var conns []net.Conn
		for range 30 {
			conns = append(conns, dial())
		}
		var admitted atomic.Int64
		var clients sync.WaitGroup
		for id, conn := range conns {
			clients.Go(func() {
				defer conn.Close()
				if limiter.admit(t, conn, key, id) {
					admitted.Add(1)
				}
			})
		}
		clients.Wait()
		if admitted.Load() != 5 {
			t.Errorf("%s, %s: %d of 30 are admitted, want 5", where, limiter.commands, admitted.Load())
		}
	}
}

// admit sends the pipeline in one write.
func (l pipelinedLimiter) admit(t *testing.T, conn net.Conn, key string, id int) (admitted bool) {
	pipeline := strings.NewReplacer("{KEY}", key, "KEY", key, "ID", fmt.Sprint(id), ";", "\r\n").Replace(l.commands + ";")
	if _, err := io.WriteString(conn, pipeline); err != nil {
		t.Error(err)
		return false
	}
	in := bufio.NewReader(conn)
	for i := range strings.Count(pipeline, "\n") {
		reply, err := resp.Read(in)
		if err != nil || reply.Kind == '-' {
			t.Errorf("command %d of %s: %v, %v", i, l.commands, reply, err)
			return false
		}
		if i == l.count {
			admitted = len(reply.Items) <= l.maxItems
		}
	}
	return admitted
}

func newDialer(t *testing.T, dial func(context.Context, string, string) (net.Conn, error), addr string) func() net.Conn {
	return func() net.Conn {
		conn, err := dial(t.Context(), "tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
}

func TestKeyRunsOnASingleServer(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		for _, durability := range []Durability{DurabilityNone, DurabilityStrict} {
			s := startReady(t, Config{Dir: testnet.TempDir(t), Durability: durability})
			checkPipelinedLimiters(t, string(durability), "t", newDialer(t, s.Dial, ""))
		}
	})
}

func TestKeyRunsUnderRaft(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		var nodes []*Server
		for _, c := range threeNodes(t, sim) {
			nodes = append(nodes, start(t, c))
		}
		for _, s := range nodes {
			waitReady(t, s)
		}
		leader := leaderOf(t, nodes...)
		checkPipelinedLimiters(t, "on the leader", "t", newDialer(t, nodes[leader].Dial, ""))
		checkPipelinedLimiters(t, "through a follower", "t", newDialer(t, nodes[(leader+1)%3].Dial, ""))
	})
}

func TestKeyRunsOnShards(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		first, second := twoShards(t, sim, func(c *Config) { c.ClusterAddr = "127.0.0.1:0" })
		tag := "t"
		for shards := first.group.Shards(); int(shards.Owner[slot.Of([]byte(tag))]) != shards.Self; {
			tag += "t"
		}
		checkPipelinedLimiters(t, "on the owner", tag, newDialer(t, first.Dial, ""))
		checkPipelinedLimiters(t, "through the other shard", tag, newDialer(t, second.Dial, ""))
		checkPipelinedLimiters(t, "on the Cluster port", tag, newDialer(t, sim.Host("client").Dial, first.Addrs().Cluster.String()))
	})
}
