//go:build integration

package cluster

import (
	"strconv"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/health"
)

// clockCheck is long enough for every node to have compared its clock with the others'.
const clockCheck = 2500 * time.Millisecond

func stepClocks(g harness.Group, by time.Duration) {
	for _, n := range g {
		n.Clock.Step(by)
	}
}

// startAhead starts nodes whose clocks are ahead, and corrects the clocks.
func startAhead(g harness.Group, by time.Duration) {
	stepClocks(g, by)
	startAndAwaitWrites(g)
	g[0].Must("THROTTLE", "before", "5", "5/d")
	stepClocks(g, -by)
	<-time.After(clockCheck)
}

// wantWallClock checks each way in which a client sends or gets a unix time, against the true time.
func wantWallClock(t *testing.T, when string, n *harness.Node, key string) {
	t.Helper()
	want := func(what string, got any, low, high int64) {
		t.Helper()
		if text, ok := got.(string); ok {
			got, _ = strconv.ParseInt(text, 10, 64)
		}
		if v, ok := got.(int64); !ok || v < low || v > high {
			t.Errorf("%s, through %s: %s is %v, want %d to %d", when, n.Name, what, got, low, high)
		}
	}
	n.Must("DEL", key)
	now := time.Now().Unix()
	s, ms := strconv.FormatInt(now+60, 10), strconv.FormatInt((now+60)*1000, 10)
	for i := range int64(3) {
		want("INCR before EXPIREAT", n.Must("INCR", key), i+1, i+1)
		n.Must("EXPIREAT", key, s)
	}
	for _, command := range [][]string{
		{"PEXPIREAT", key, ms}, {"SET", key, "1", "EXAT", s}, {"SET", key, "1", "PXAT", ms}, {"GETEX", key, "EXAT", s}, {"GETEX", key, "PXAT", ms},
		{"EVAL", "return redis.call('EXPIREAT', KEYS[1], ARGV[1])", "1", key, s},
	} {
		n.Must("SET", key, "1")
		n.Must(command...)
		want("TTL after "+command[0], n.Must("TTL", key), 58, 60)
		want("PEXPIRETIME after "+command[0], n.Must("PEXPIRETIME", key), (now+60)*1000, (now+60)*1000)
	}
	want("EXPIREAT GT of the same time", n.Must("EXPIREAT", key, s, "GT"), 0, 0)
	n.Must("EXPIRE", key, "100")
	want("EXPIRETIME after EXPIRE", n.Must("EXPIRETIME", key), now+100, now+102)
	n.Must("EXPIREAT", key, strconv.FormatInt(now-1, 10))
	want("EXISTS after a time in the past", n.Must("EXISTS", key), 0, 0)
	want("TIME", n.Must("TIME").([]any)[0], now, now+1)
	want("TIME in a script", n.Must("EVAL", "return redis.call('TIME')[1]", "1", key), now, now+1)

	n.Must("THROTTLE", key, "1", "1/h")
	n.Must("THROTTLE", key, "1", "1/h")
	minute := harness.Fields(n.Must("REFUSALS", key).([]any)[1].([]any)[0])["minute"]
	want("the minute of a denial", minute, now-120, now+60)
}

func TestAbsoluteTimesFollowTheWallClockOfASingleNode(t *testing.T) {
	for _, durability := range []embedded.Durability{"interval", "strict"} {
		t.Run(string(durability), func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				n := c.Add("n")
				n.Config.Durability = durability
				startAhead(harness.Group{n}, 8*time.Hour)
				wantWallClock(t, "after the correction", n, "k")
				n.Stop()
				n.Start()
				wantWallClock(t, "after a restart", n, "k")
			})
		})
	}
}

func TestAbsoluteTimesFollowTheWallClockOfAMajority(t *testing.T) {
	for _, off := range []time.Duration{8 * time.Hour, -8 * time.Hour} {
		t.Run(off.String(), func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				g := c.AddGroup("n", 3)
				startAhead(g, off)
				for _, n := range g {
					wantWallClock(t, "after the correction", n, "k")
				}
				old := g.AwaitLeader()
				old.Kill()
				wantWallClock(t, "after a failover", g.AwaitLeader(old), "k")
				for _, n := range g.Without(old) {
					n.Stop()
				}
				g.Start()
				wantWallClock(t, "after a restart of all", g.AwaitLeader(), "k")
			})
		})
	}
}

func TestOneWrongClockDoesNotMoveAbsoluteTimes(t *testing.T) {
	for _, off := range []time.Duration{8 * time.Hour, -8 * time.Hour} {
		t.Run(off.String(), func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				g := c.AddGroup("n", 3)
				g.Start()
				wrong := g.AwaitLeader()
				wrong.Clock.Step(off)
				<-time.After(clockCheck)
				wantWallClock(t, "while it leads", wrong, "k")
				g.Without(wrong)[0].Kill()
				<-time.After(clockCheck)
				wantWallClock(t, "with one right clock left", wrong, "k")
			})
		})
	}
}

// startShardsOneAhead starts two shards of one node, of which one has adopted a wrong clock at a restart.
func startShardsOneAhead(c *harness.Cluster, ahead int) (nodes harness.Group) {
	first, second := c.AddGroup("a", 1), c.AddGroup("b", 1)
	first.Start()
	second.Start()
	first.AddShard(second)
	c.Eventually("the slots have moved", func() bool {
		reply, _ := first[0].Do(rebalance.command()...)
		return harness.Fields(reply)["done"] == int64(1)
	})
	nodes = append(first, second...)
	nodes[ahead].Stop()
	<-time.After(10 * time.Second)
	startAhead(nodes[ahead:ahead+1], 8*time.Hour)
	return nodes
}

// keyOfEachShard are in the slots 15495 and 3300.
var keyOfEachShard = []string{"a", "b"}

func TestAbsoluteTimesFollowTheWallClockInEachShard(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		for _, n := range startShardsOneAhead(c, 1) {
			for _, key := range keyOfEachShard {
				wantWallClock(t, "for key "+key, n, key)
			}
		}
	})
}

func TestTheBlockOfANetworkLastsAsLongInAShardWithAnotherClock(t *testing.T) {
	for ahead := range 2 {
		t.Run(strconv.Itoa(ahead), func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				n := startShardsOneAhead(c, ahead)[0]
				n.Must("POLICY", "SET", "p", "5", "5/s")
				n.Must("OVERRIDE", "SET", "p", "10.0.0.0/8", "BLOCK", "FOR", "1h")
				for _, key := range keyOfEachShard {
					got := n.Must("LIMIT", "p", "{"+key+"}", "FROM", "10.1.2.3").([]any)
					if wait := time.Duration(got[3].(int64)) * time.Millisecond; got[5] != "blocked" || (time.Hour-wait).Abs() > 2*time.Second {
						t.Errorf("key %s: %v, want a block of an hour", key, got)
					}
				}
			})
		})
	}
}

// clockProblem returns what stint status says of a node's clock.
func clockProblem(n *harness.Node) string {
	for _, p := range health.Judge(health.Info(n.Info("INFO"))) {
		if p.Name == "clock" {
			return p.Title
		}
	}
	return ""
}

func TestAnOffsetOfAClusterIsAProblemWhileItLasts(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := c.AddGroup("n", 3)
		want := func(when, title string, nodes ...*harness.Node) {
			t.Helper()
			<-time.After(clockCheck)
			for _, n := range nodes {
				if got := clockProblem(n); got != title {
					t.Errorf("%s, %s says %q, want %q", when, n.Name, got, title)
				}
			}
		}
		g.Start()
		leader := g.AwaitLeader()
		stepClocks(g, -time.Hour)
		want("after a step back", "The wall clock was set back", g...)
		stepClocks(g, time.Hour)
		want("after it was undone", "", g...)
		stepClocks(g, time.Hour)
		want("after a step forward", "The wall clock was set forward", leader)
		leader.Must("SET", "k", "1")
		leader.Stop()
		leader.Start()
		want("after a restart of the leader", "", g...)

		wrong := g.Without(g.AwaitLeader())[0]
		wrong.Clock.Step(time.Hour)
		g[0].Must("RAFT", "TRANSFER", wrong.Name)
		want("with one clock ahead", "The wall clock of this node is wrong", wrong)
		wrong.Clock.Step(-time.Hour)
		want("after that was set", "", g...)
	})
}

// The state of a single node becomes that of a cluster by an import, after the leader has set its clock.
func TestTimeGoesOnAfterAnImportFromTheFuture(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		n := c.Add("n")
		startAhead(harness.Group{n}, 8*time.Hour)
		n.Stop()
		n.Config.Durability = "strict"
		n.Start()
		wantWallClock(t, "after the import", n, "k")
		n.Must("SET", "k", "1", "EX", "1")
		<-time.After(2 * time.Second)
		if got := n.Must("GET", "k"); got != nil {
			t.Errorf("a key with a TTL of 1 s is %v after 2 s", got)
		}
	})
}

func TestACalendarQuotaEndsAtMidnightOfTheWallClock(t *testing.T) {
	for _, size := range []int{0, 3} {
		t.Run(strconv.Itoa(size), func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				g := c.AddGroup("n", size)
				if size == 0 {
					g = harness.Group{c.Add("n")}
				}
				startAhead(g, 8*time.Hour)
				check := func(when string, allowed int64) {
					t.Helper()
					g[0].Must("SET", "serving", "1")
					reply, err := g[0].Do("LIMIT", "calendar-window:1:day", "k")
					if err != nil {
						t.Fatal(err)
					}
					got, midnight := reply.([]any), time.Now().Truncate(24*time.Hour).Add(24*time.Hour)
					late := time.Now().Add(time.Duration(got[4].(int64)) * time.Millisecond).Sub(midnight)
					if got[0] != allowed || late < 0 || late > time.Second {
						t.Errorf("%s: %v, which ends %v after midnight; want %d allowed", when, got, late, allowed)
					}
				}
				check("after the correction", 1)
				for _, n := range g {
					n.Stop()
					n.Start()
					check("after the restart of "+n.Name, 0)
				}
			})
		})
	}
}
