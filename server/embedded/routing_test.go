package embedded

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/backend/router"
)

const frozenAt = int64(1_800_000_000 * time.Second)

// loneShard is the configuration of a cluster of one node, whose clock stands still.
func loneShard(t *testing.T, sim *testnet.Network) Config {
	addr := sim.Addr()
	return Config{
		Network: sim.Host(addr), Dir: testnet.TempDir(t), EnableDebugCommand: true, DebugClock: new(frozenAt),
		Raft: Raft{NodeID: "n1", Addr: addr, Join: []string{addr}, BootstrapExpect: 1, ElectionTimeout: 200 * time.Millisecond},
	}
}

func startReady(t *testing.T, cfg Config) *Server {
	s := start(t, cfg)
	waitReady(t, s)
	return s
}

// joinShard starts a cluster and adds it to that of first.
func joinShard(t *testing.T, first *Server, cfg Config) *Server {
	t.Helper()
	s := startReady(t, cfg)
	if _, err := first.group.AddShard(cfg.Raft.Addr, true); err != nil {
		t.Fatal(err)
	}
	testnet.Eventually(t, "the new shard routes", func() bool { return s.group.Shards() != nil })
	return s
}

// awaitRebalance calls meanwhile until the rebalance is done.
func awaitRebalance(t *testing.T, s *Server, remove int, meanwhile func()) {
	t.Helper()
	var last error
	defer func() {
		if t.Failed() {
			t.Log(last)
		}
	}()
	testnet.Eventually(t, "the rebalance is done", func() bool {
		p, err := s.group.Rebalance(store.Rebalance{Token: "test", Remove: remove})
		last = fmt.Errorf("%+v: %w", p, err)
		meanwhile()
		return err == nil && p.Done
	})
}

// keyOn returns a key whose counter under a policy is on that shard.
func keyOn(s *Server, shard int, policy string) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("k", i); int(s.group.Shards().Owner[slot.OfNamed([]byte(policy), []byte(key))]) == shard {
			return key
		}
	}
}

func said(t *testing.T, r *redis.Client, line string) string {
	var args []any
	for word := range strings.FieldsSeq(line) {
		args = append(args, strings.Trim(word, "_"))
	}
	return replyOf(r.Do(t.Context(), args...))
}

func replyOf(c *redis.Cmd) string {
	if c.Err() != nil {
		return "error " + c.Err().Error()
	}
	return fmt.Sprint(c.Val())
}

func twoShards(t *testing.T, sim *testnet.Network, change func(*Config)) (first, second *Server) {
	configs := [2]Config{loneShard(t, sim), loneShard(t, sim)}
	change(&configs[0])
	change(&configs[1])
	first = startReady(t, configs[0])
	second = joinShard(t, first, configs[1])
	awaitRebalance(t, first, 0, func() {})
	testnet.Eventually(t, "both nodes have the new map", func() bool {
		return first.group.Shards().Shards[1].Slots == slot.Count/2 && second.group.Shards().Shards[1].Slots == slot.Count/2
	})
	return first, second
}

func TestALimitAllThatIsAnErrorHasNoEffectOnAnotherShard(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		first, second := twoShards(t, sim, func(*Config) {})
		r, spent := redisOf(t, second), "p "+keyOn(first, 1, "p")
		said(t, r, "POLICY SET p 1 1/h BAN 1 1h 1h")
		said(t, r, "LIMIT "+spent)
		other := "p " + keyOn(first, 2, "p")
		for _, wrong := range []string{"none " + keyOn(first, 2, "none") + " 1", other + " many", other + " 1 ID " + strings.Repeat("a", 129)} {
			for _, line := range []string{spent + " 1 " + wrong, wrong + " " + spent + " 1"} {
				if got := said(t, r, "LIMITALL "+line); !strings.HasPrefix(got, "error ERR") {
					t.Errorf("%s: %s", line, got)
				}
				if got := said(t, r, "LIMIT "+spent+" PEEK"); !strings.HasSuffix(got, "quota]") {
					t.Fatalf("after %s: %s", line, got)
				}
			}
		}
	})
}

func TestScriptsAndTransactionsStayInOneSlot(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		first, second := twoShards(t, sim, func(*Config) {})
		r := redisOf(t, second)
		for _, c := range [][2]string{
			{"MSET a 1 b 2", "error CROSSSLOT"},
			{"MSET {u}a 1 {u}b 2", "OK"},
			{"RENAME {u}a b", "error CROSSSLOT"},
			{"WATCH a b", "error CROSSSLOT"},
			{"EVAL return(redis.call('SET',KEYS[1],1)) 2 a b", "error CROSSSLOT"},
			{"EVAL return(redis.call('GET','{u}b')) 1 {u}a", "2"},
			{"EVAL redis.call('SET',KEYS[1],7)return(redis.call('GET','b')) 1 {u}a", "error CROSSSLOT"},
			{"EVAL return(redis.call('GET','b')) 0", "error CROSSSLOT"},
			{"EVAL return(redis.call('POLICY','SET','p',1,'1/s')) 0", "error ERR with shards"},
			{"EVAL return(redis.call('FLUSHALL')) 1 a", "error ERR with shards"},
			{"MGET {u}a {u}b a b", "[7 2 <nil> <nil>]"}, // as after any error of a script
			{"POLICY LIST", "[]"},
		} {
			if got := said(t, r, c[0]); !strings.HasPrefix(got, c[1]) {
				t.Errorf("%s: got %s, want %s", c[0], got, c[1])
			}
		}
		for other, want := range map[string]string{"{u}b": "<nil>", "b": "CROSSSLOT"} {
			_, err := r.TxPipelined(t.Context(), func(p redis.Pipeliner) error {
				p.Incr(t.Context(), "{u}a")
				return p.Incr(t.Context(), other).Err()
			})
			if got := fmt.Sprint(err); !strings.HasPrefix(got, want) {
				t.Errorf("a transaction with %s: got %s, want %s", other, got, want)
			}
		}
		if got := said(t, r, "MGET {u}a b"); got != "[8 <nil>]" {
			t.Errorf("after one transaction: %s", got)
		}

		// A script is known everywhere after SCRIPT LOAD, and through the same node after EVAL.
		loaded, ran := redis.NewScript("return 1"), redis.NewScript("return 2")
		loaded.Load(t.Context(), r)
		ran.Eval(t.Context(), r, []string{"a"})
		for shard := 1; shard <= 2; shard++ {
			key := []string{"p:" + keyOn(first, shard, "p")}
			if got := replyOf(loaded.EvalSha(t.Context(), redisOf(t, first), key)) + replyOf(ran.EvalSha(t.Context(), r, key)); got != "12" {
				t.Errorf("EVALSHA on shard %d: %s", shard, got)
			}
		}
		r.ScriptFlush(t.Context())
		for shard := 1; shard <= 2; shard++ {
			if got := replyOf(loaded.EvalSha(t.Context(), r, []string{"p:" + keyOn(first, shard, "p")})); !strings.HasPrefix(got, "error NOSCRIPT") {
				t.Errorf("after SCRIPT FLUSH on shard %d: %s", shard, got)
			}
		}
	})
}

func TestClientsAndSidecarsKeepLimitingBesideALostShard(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		first, second := twoShards(t, sim, func(c *Config) { c.Addrs = []string{sim.Addr()} })
		do(t, redisOf(t, first), "POLICY", "SET", "p", "fixed-window", 1, "1h")
		sidecar := startReady(t, Config{Network: sim.Host("sidecar"), Fail: FailOpen, Upstream: Upstream{Addrs: first.cfg.Addrs}})
		if err := second.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		testnet.Eventually(t, "the shard is down", first.info.Router.Troubled)
		live, lost := keyOn(first, 1, "p"), keyOn(first, 2, "p")
		do(t, redisOf(t, first), "LIMIT", "p", live)

		c := clientOf(t, client.Options{Dial: first.Dial, Mode: client.Open, Failures: 1, Pause: time.Hour})
		for _, key := range []string{lost, lost, live} {
			if r, err := c.Limit(t.Context(), "p", key); err != nil || r.Allowed != (key == lost) {
				t.Errorf("the client, key %s: %+v, %v", key, r, err)
			}
		}
		pipe := redisOf(t, sidecar).Pipeline()
		for _, key := range []string{lost, live, lost, live} {
			pipe.Do(t.Context(), "LIMIT", "p", key)
		}
		replies, _ := pipe.Exec(t.Context())
		for i, reply := range replies {
			if got, want := replyOf(reply.(*redis.Cmd)), []string{" open]", " quota]"}[i%2]; !strings.HasSuffix(got, want) {
				t.Errorf("the sidecar, request %d: got %s, want%s", i, got, want)
			}
		}
		if why := sidecar.upstream.Down(); why != "" {
			t.Errorf("the sidecar has given its upstream up: %s", why)
		}
	})
}

func TestAWipedShardSaysSo(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		first, second := twoShards(t, sim, func(*Config) {})
		if err := first.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		cfg, log := first.cfg, new(logBuffer)
		cfg.Dir, cfg.Logger = testnet.TempDir(t), log.logger()
		start(t, cfg)
		testnet.Eventually(t, "both sides tell", func() bool {
			return strings.Contains(log.String(), "other shards expect a shard") && strings.Contains(second.group.Shards().Shards[0].Down, "empty directories")
		})
	})
}

func TestARuleLimitsWhileNodesDisagreeAboutItsAlgorithm(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		cfg := loneShard(t, sim)
		cfg.HTTPAddr, cfg.RulesFile = sim.Addr(), filepath.Join(testnet.TempDir(t), "rules.yaml")
		if err := os.WriteFile(cfg.RulesFile, []byte("rules:\n  - {name: login, match: {path: /login}, limit: sliding-log 3 1h}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		s := startReady(t, cfg)
		testnet.Eventually(t, "the rule has its record", func() bool { return s.ks.Begin(0).Policy([]byte("@login")) != nil })
		r, allowed := redisOf(t, s), 0
		for i := range 20 {
			limit := []string{"fixed-window:3:1h", "sliding-log:3:1h"}[i%2]
			if strings.HasPrefix(said(t, r, "ENFORCE error together "+limit+" ip=192.0.2.1 1 _ @login:ip=192.0.2.1 _ _"), "[[1 ") {
				allowed++
			}
		}
		if allowed != 3 {
			t.Errorf("%d of 20 are allowed", allowed)
		}
	})
}

func TestAShardIsNotAddedWhileScriptsSpanSlots(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		cfg := loneShard(t, sim)
		first := startReady(t, loneShard(t, sim))
		startReady(t, cfg)
		said(t, redisOf(t, first), "EVAL return(redis.call('GET','undeclared')) 1 a")
		if _, err := first.group.AddShard(cfg.Raft.Addr, false); err == nil || !strings.Contains(err.Error(), "get on 'undeclared'") || first.group.Shards() != nil {
			t.Errorf("got %v", err)
		}
	})
}

// outdated returns the map of before once.
type outdated struct {
	router.Group
	before *store.ShardMap
	skip   int
	first  int // batches for the first shard
}

func (g *outdated) RunOn(shard int, b *store.Batch, since time.Time) {
	if shard == store.FirstShard {
		g.first++
	}
	g.Group.RunOn(shard, b, since)
}

func (g *outdated) Shards() *store.ShardMap {
	g.skip--
	if g.skip == -1 {
		return g.before
	}
	return g.Group.Shards()
}

func TestRequestsForAShardThatWasJustRemovedFollowItsKeys(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		first, _ := twoShards(t, sim, func(*Config) {})
		key, before := keyOn(first, 2, "p"), first.group.Shards()
		do(t, redisOf(t, first), "SET", "p:"+key, "v")
		awaitRebalance(t, first, 2, func() {})
		testnet.Eventually(t, "the shard is not listed", func() bool { return first.group.Shards().Find(2) == nil })
		run := func(g *outdated, line string) *store.Batch {
			r := router.Router{Group: g, Table: first.info.Commands}
			args := bytes.Fields([]byte(line))
			b := &store.Batch{Requests: []store.Request{{Args: args, Cmd: r.Table.Named(args[0]).Index(), Proto: 2}}}
			r.Run(b)
			return b
		}
		for line, want := range map[string]string{
			"GET p:" + key: "$1\r\nv\r\n", "EXISTS other p:" + key: ":1\r\n", "DBSIZE": ":1\r\n", "KEYS *": fmt.Sprintf("*1\r\n$%d\r\np:%s\r\n", len(key)+2, key),
		} {
			for skip := range 4 { // at whichever step the router looks
				if b := run(&outdated{Group: first.group, before: before, skip: skip}, line); string(b.Out) != want {
					t.Errorf("%s, outdated at step %d: %q (%s), want %q", line, skip, b.Out, b.Why, want)
				}
			}
		}
		// A second flush would erase what was taken after the first.
		for skip := range 4 {
			g := &outdated{Group: first.group, before: before, skip: skip}
			if b := run(g, "FLUSHALL"); g.first != 1 || b.Outcome == store.NotApplied {
				t.Errorf("FLUSHALL, outdated at step %d: sent %d times, %v (%s)", skip, g.first, b.Outcome, b.Why)
			}
		}
	})
}
