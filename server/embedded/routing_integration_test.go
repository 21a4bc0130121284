//go:build integration

package embedded

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

// randomCommand returns a command whose reply is the same with and without shards. _ is an empty word.
func randomCommand(r *rand.Rand) string {
	all := []string{
		"POLICY SET <p> token-bucket <n>0 1/h BAN 40 1h 1h", "POLICY SET <p> sliding-log <n>0 1h", "POLICY GET <p>", "POLICY LIST",
		"OVERRIDE SET <p> <k> BLOCK", "OVERRIDE SET <p> <k> OPEN FOR 1h", "OVERRIDE SET month <k> DAY <n>", "OVERRIDE DEL <p> <k>", "OVERRIDE DEL <p> <k> BLOCK", "OVERRIDE GET <p> <k>",
		"OVERRIDE SET <p> 10.<n>.0.0/16 BLOCK", "OVERRIDE DEL <p> 10.<n>.0.0/16", "OVERRIDE DEL <p> 10.<n>.0.0/16 BLOCK", "OVERRIDE SET fixed 10.<n>.0.0/16 3 1d", "OVERRIDE GET <p> 10.<n>.0.0/16",
		"OVERRIDE SET <p> ip=10.<n>.0.1 BLOCK", "LIMIT <p> ip=10.<n>.0.1", "OVERRIDE LIST <p>", "OVERRIDE FIND * COUNT <n>",
		"LIMIT <p> <k> <n>", "LIMIT <p> <k> 1 FROM 10.<n>.0.1", "LIMIT fixed <k> 1 FROM 10.<n>.0.1", "LIMIT month <k>", "INSPECT <p>:<k>", "INSPECT month:<k>",
		"LIMITALL <p> <k> <n> <p> <k> <n> fixed <k> 1", "LIMITALL <p> <k> 1 jobs <k> 1 ID id<n> month <k> 2", "LIMITALL <p> <k> 1 none <k> 1", "LIMITALL <p> <k> 1 <p> <k>",
		"ENFORCE error together <p> <k> <n> _ _ 10.<n>.0.1 _ together fixed <k> 1 _ _ _ _ force <p> <k> 1 _ _ _ _ shadow fixed-window:3:1h <k> 1 _ _ _ _ together none <k> 1 open _ _ _",
		"THROTTLE t<k> 20 1/h <n>", "ACQUIRE a<k> 5 1h ID id<n>", "BORROW token-bucket:100:1/h <k> id<n> 5",
		"INCRBY n<k> <n>", "SET s<k> v<n> EX 100", "HSET h<k> f<n> v", "HGETALL h<k>", "RPUSH l<k> <n>", "LRANGE l<k> 0 -1", "SADD e<k> <n>", "SCARD e<k>",
		"ZADD z<k> <n> m<n>", "ZRANGE z<k> 0 -1 WITHSCORES", "TTL s<k>", "MSET {<n>}a 1", "MGET n<k> s<k> n<k> h<k>", "DEL n<k> <p>:<k> l<k>", "DEL n<k> _ s<k>",
		"EXISTS n<k> n<k> z<k> <p>:<k>", "DBSIZE", "EVAL return(redis.call('INCR',KEYS[1])) 1 n<k>",
	}
	return regexp.MustCompile(`<.>`).ReplaceAllStringFunc(all[r.IntN(len(all))], func(what string) string {
		return map[string]string{"<p>": fmt.Sprint("p", r.IntN(3)), "<k>": fmt.Sprint("k", r.IntN(12)), "<n>": fmt.Sprint(1 + r.IntN(5))}[what]
	})
}

func TestShardsReplyLikeOneClusterWhileTheyGrowAndShrink(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		const seed = 25
		r := rand.New(rand.NewPCG(seed, 0))
		want, first := redisOf(t, startReady(t, loneShard(t, sim))), startReady(t, loneShard(t, sim))
		nodes := []*redis.Client{redisOf(t, first)}
		compare := func(lines ...string) {
			t.Helper()
			var replies [2][]*redis.Cmd
			for i, to := range []*redis.Client{want, nodes[r.IntN(len(nodes))]} {
				pipe := to.Pipeline()
				for _, line := range lines {
					var args []any
					for word := range strings.FieldsSeq(line) {
						args = append(args, strings.Trim(word, "_"))
					}
					replies[i] = append(replies[i], pipe.Do(t.Context(), args...))
				}
				_, _ = pipe.Exec(t.Context()) // the errors are compared
			}
			for i, line := range lines {
				if want, got := replyOf(replies[0][i]), replyOf(replies[1][i]); got != want {
					t.Fatalf("seed %d, %s:\n got %s\nwant %s", seed, line, got, want)
				}
			}
		}
		some := func(moving bool) {
			var lines []string
			for range 1 + r.IntN(20) {
				// During a move, a walk may miss the keys that are on their way, and a check may be split after all.
				if line := randomCommand(r); !moving || !regexp.MustCompile(`DBSIZE|OVERRIDE (LIST|FIND)|LIMITALL|ENFORCE`).MatchString(line) {
					lines = append(lines, line)
				}
			}
			compare(append(lines, "PING")...)
		}
		many := func() {
			for range 25 {
				some(false)
			}
		}
		compare("POLICY SET fixed fixed-window 30 1h", "POLICY SET month calendar-window 90 month", "POLICY SET jobs concurrency 3 1h",
			"POLICY SET p0 20 1/h", "POLICY SET p1 20 1/h")
		many()
		for range 2 {
			nodes = append(nodes, redisOf(t, joinShard(t, first, loneShard(t, sim))))
		}
		awaitRebalance(t, first, 0, func() { some(true) })
		for _, s := range first.group.ListShards(t.Context()).Shards {
			if s.Slots < slot.Count/3 || s.Keys == 0 {
				t.Fatalf("after the rebalance: %+v", s)
			}
		}
		many()
		many()

		keys := want.Keys(t.Context(), "*").Val()
		scanned := slices.Collect(nodes[1].Scan(t.Context(), 0, "", 7).Iterator().Vals(t.Context()))
		for _, got := range [][]string{scanned, nodes[2].Keys(t.Context(), "*").Val()} {
			slices.Sort(got)
			if !slices.Equal(got, slices.Sorted(slices.Values(keys))) {
				t.Errorf("keys: got %v, want %v", got, keys)
			}
		}
		if key := nodes[1].RandomKey(t.Context()).Val(); !slices.Contains(keys, key) {
			t.Errorf("RANDOMKEY: %q", key)
		}

		nodes = slices.Delete(nodes, 1, 2)
		awaitRebalance(t, first, 2, func() { some(true) })
		many()
		compare("FLUSHALL", "DBSIZE", "RANDOMKEY", "OVERRIDE FIND *")
	})
}

func TestALostShardAffectsOnlyItsLimitsAndCatchesUp(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		first, second := twoShards(t, sim, func(*Config) {})
		r := redisOf(t, first)
		for _, mode := range []string{"open", "closed", "error", "local"} {
			do(t, r, "POLICY", "SET", mode, 2, "1/h", "FAIL", mode)
		}
		do(t, r, "POLICY", "SET", "live", 2, "1/h")
		do(t, r, "OVERRIDE", "SET", "live", "10.1.0.0/16", "BLOCK")
		live, lost := keyOn(first, 1, "live"), func(policy string) string { return policy + " " + keyOn(first, 2, policy) }
		if err := second.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		testnet.Eventually(t, "the shard is down", first.info.Router.Troubled)
		for _, c := range [][2]string{
			{"LIMIT " + lost("open"), `^\[1 .* open\]`},
			{"LIMIT " + lost("closed"), `^\[0 .* closed\]`},
			{"LIMIT " + lost("error"), `^error CLUSTERDOWN .*shard 2 is down`},
			{"LIMITALL live " + live + " 1 " + lost("closed") + " 1", `^\[0 1 .*closed`},
			{"LIMITALL live " + live + " 1 " + lost("error") + " 1", `^error CLUSTERDOWN`},
			{"LIMITALL live " + live + " 1 " + lost("open") + " 1", `^\[1 -1 0 \[\[live 1 2 1 .*open`},
			{"ENFORCE error together live " + live + " 1 _ _ _ _ together " + lost("error") + " 1 _ _ _ _", `^\[\[1 2 0 .* error CLUSTERDOWN`},
			{"LIMITALL " + lost("open") + " 1 live " + live + " 1", `^\[0 1 .*quota`},
			{"LIMITALL " + lost("error") + " 1 live " + live + " 1", `^\[0 .*quota`},
			{"LIMITALL live " + live + " 1 " + lost("local") + " 1", `^\[0 0 .*quota`},
			{"LIMIT " + lost("local"), `^\[1 .* local\]`}, // its share of one is left
			{"DBSIZE", `^error CLUSTERDOWN`},
			{"FLUSHALL", `^error CLUSTERDOWN`},
			{"EXISTS live:" + live, `^1$`},
			{"POLICY SET live 9 1/h", `^error INDETERMINATE .*shard 2`},
			{"OVERRIDE DEL live 10.1.0.0/16 BLOCK", `^error INDETERMINATE`},
			{"OVERRIDE SET live 10.2.0.0/16 BLOCK", `^error INDETERMINATE`},
		} {
			if got := said(t, r, c[0]); !regexp.MustCompile(c[1]).MatchString(got) {
				t.Errorf("%s: got %s, want %s", c[0], got, c[1])
			}
		}
		pipe := r.Pipeline()
		slow, behind := pipe.Do(t.Context(), "HGETALL", "open:"+keyOn(first, 2, "open")), pipe.Do(t.Context(), "LIMIT", "live", live, "PEEK")
		_, _ = pipe.Exec(t.Context())
		if !strings.HasPrefix(replyOf(slow), "error INDETERMINATE") || !strings.HasSuffix(replyOf(behind), "quota]") {
			t.Errorf("a live key behind a lost one: %s, %s", replyOf(slow), replyOf(behind))
		}
		if kept := first.info.Router.Counts.Kept.Load(); kept != 0 {
			t.Errorf("%d refused requests have kept units", kept)
		}

		startReady(t, second.cfg)
		testnet.Eventually(t, "the shard decides", func() bool { // until then, the first one upholds the block itself
			return strings.HasSuffix(said(t, r, "LIMIT "+lost("live")+" 1 PEEK"), "ok]")
		})
		testnet.Eventually(t, "the shard has the changes", func() bool {
			return strings.HasSuffix(said(t, r, "LIMIT "+lost("live")+" 1 PEEK FROM 10.2.0.1"), "blocked]")
		})
		if got := said(t, r, "LIMIT "+lost("live")+" 1 FROM 10.1.0.1"); !strings.HasPrefix(got, "[1 9 8 ") {
			t.Errorf("from the network that is no longer blocked: %s", got)
		}
	})
}

func TestAStoppedRebalanceStaysStoppedAfterAFailover(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		first := startReady(t, loneShard(t, sim))
		second := joinShard(t, first, loneShard(t, sim))
		// Its slot cannot move, so the rebalance cannot end by itself.
		large := strings.Repeat("x", 1<<19)
		for i := range 9 {
			do(t, redisOf(t, first), "HSET", "foo", i, large)
		}
		watch := store.Rebalance{Token: "watcher"}
		testnet.Eventually(t, "all other slots have moved", func() bool {
			p, _ := first.group.Rebalance(watch)
			return p.Moved == p.Total-1 && strings.Contains(p.Stalled, "key 'foo'")
		})
		if err := second.group.StopRebalance(); err != nil {
			t.Fatal(err)
		}
		if err := first.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		first = startReady(t, first.cfg)
		if _, err := first.group.Rebalance(watch); err == nil || !strings.Contains(err.Error(), "was stopped") || first.group.Shards().Rebalancing {
			t.Errorf("the watcher's next poll: %v", err)
		}
		if got := do(t, redisOf(t, first), "HLEN", "foo"); got != "9" {
			t.Errorf("the key that stayed has %s fields", got)
		}
	})
}
