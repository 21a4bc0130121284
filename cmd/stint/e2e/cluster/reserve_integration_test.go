//go:build integration && unix

package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	goclient "github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// This file tests the reservations and retries of the Go client against whole nodes, in virtual time.

var reservedPolicies = map[string]string{
	"budget":  "calendar-window 100000 month HISTORY 2",
	"streams": "concurrency 9 1h",
	"queue":   "leaky-bucket 9 1/10s",
}

// reserver is a Go client on the machine "app".
type reserver struct {
	*goclient.Client
	t *testing.T
}

func startForReserving(nodes ...*harness.Node) {
	g := harness.Group(nodes)
	g.Start()
	if g[0].Config.Raft.Addr != "" {
		g.AwaitServing()
		time.Sleep(3 * time.Second) // the format level rises
	}
	for name, spec := range reservedPolicies {
		g[0].Must(strings.Fields("POLICY SET " + name + " " + spec)...)
	}
}

func newReserver(t *testing.T, c *harness.Cluster, o goclient.Options, nodes ...*harness.Node) reserver {
	if len(nodes) > 0 {
		o.Addrs, o.Dial = harness.Group(nodes).Addrs(), c.Dialer("app")
	}
	limits, err := goclient.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = limits.Close() })
	return reserver{limits, t}
}

// estimate is 500 units of the budget, and a lease.
func estimate(key string) []goclient.Request {
	return []goclient.Request{goclient.For("budget", key, goclient.Cost(500)), goclient.For("streams", key)}
}

func (c reserver) reserve(key string, options ...goclient.Option) *goclient.Reservation {
	c.t.Helper()
	r, err := c.Reserve(c.t.Context(), estimate(key), options...)
	if err != nil || !r.Allowed {
		c.t.Fatalf("Reserve for %s = %+v, %v", key, r, err)
	}
	return r
}

func (c reserver) is(err, want error) {
	c.t.Helper()
	if !errors.Is(err, want) {
		c.t.Errorf("error %v, want %v", err, want)
	}
}

func (c reserver) holds(key string, units, leases int64) {
	c.t.Helper()
	for policy, want := range map[string]int64{"budget": units, "streams": leases} {
		if r, err := c.Limit(c.t.Context(), policy, key, goclient.Cost(0)); err != nil || r.Limit == 0 || r.Limit-r.Remaining != want {
			c.t.Errorf("%s:%s is %+v, %v; want %d used", policy, key, r, err, want)
		}
	}
}

func TestReservations(t *testing.T) {
	for _, way := range []string{"network", "direct", "alone"} {
		t.Run(way, func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, cl *harness.Cluster) {
				n, ctx := cl.Add("n"), t.Context()
				startForReserving(n)
				c := newReserver(t, cl, map[string]goclient.Options{
					"network": {Addrs: []string{n.Addr()}, Dial: cl.Dialer("app")},
					"direct":  {Direct: n.Server()},
					"alone":   {Mode: goclient.Local, Policies: reservedPolicies},
				}[way])

				gone, hangUp := context.WithCancel(ctx)
				hangUp()
				r := c.reserve("settled")
				c.holds("settled", 500, 1)
				c.is(r.Settle(gone, 700, 1), nil)
				c.is(r.Cancel(), nil)
				c.is(r.Settle(ctx, 700, 1), nil)
				c.is(r.Settle(ctx, 1, 1), goclient.ErrConflict)
				c.holds("settled", 700, 0)

				c.is(c.reserve("cancelled").Cancel(), nil)
				c.holds("cancelled", 0, 0)

				r, _ = c.Reserve(ctx, []goclient.Request{goclient.For("budget", "attempt"), goclient.For("streams", "attempt")})
				c.is(r.Cancel(), nil)
				c.holds("attempt", 1, 0)

				c.reserve("named", goclient.ID("job"))
				r = c.reserve("named", goclient.ID("job"))
				if r.Each[0].Reason != "repeat" {
					t.Errorf("a repeat is %+v", r.Each)
				}
				_, err := c.Limit(ctx, "budget", "named", goclient.ID("job"))
				c.is(err, goclient.ErrConflict)
				_, err = c.Limit(ctx, "streams", "named", goclient.ID("job"), goclient.Cost(2))
				c.is(err, goclient.ErrConflict)
				c.is(c.Settle(ctx, "job", goclient.For("budget", "named", goclient.Cost(30)), goclient.For("streams", "named")), nil)
				c.is(r.Cancel(), goclient.ErrConflict)
				_, err = c.Reserve(ctx, estimate("named"), goclient.ID("job"))
				c.is(err, goclient.ErrConflict)
				c.holds("named", 30, 0)

				r = c.reserve("expired", goclient.TTL(time.Second))
				time.Sleep(2 * time.Second)
				c.is(r.Settle(ctx, 1, 1), goclient.ErrNoReceipt)
				c.holds("expired", 500, 0)

				r, _ = c.Reserve(ctx, []goclient.Request{goclient.For("streams", "no lease", goclient.Cost(0))})
				c.is(r.Cancel(), nil)

				_, _ = c.Throttle(ctx, "inline", 9, "1/h", goclient.ID("a"))
				c.is(c.Settle(ctx, "a", goclient.For("", "inline", goclient.Cost(9))), nil)
				if r, err := c.Throttle(ctx, "inline", 9, "1/h"); err != nil || r.Allowed {
					t.Errorf("after a higher cost: %+v, %v", r, err)
				}

				for i, wait := range []time.Duration{0, 0, time.Second, 10 * time.Second} {
					one, _ := c.Leak(ctx, "queue", 9, "1/10s", goclient.MaxWait(wait))
					all, err := c.Reserve(ctx, append(estimate("waits"), goclient.For("queue", "k")), goclient.MaxWait(wait))
					if want := i%3 == 0; err != nil || one.Allowed != want || all.Allowed != want {
						t.Errorf("request %d, which may wait %v: %+v, %+v, %v", i, wait, one, all, err)
					}
				}
				if way == "alone" {
					return
				}
				_, _ = c.Limit(ctx, "budget", "settled") // a direct call takes the fast path
				n.Clock.Step(32 * 24 * time.Hour)
				time.Sleep(5 * time.Second)
				got, err := c.Usage(ctx, "budget", "settled")
				if err != nil || len(got) != 2 || got[0].Used != 0 || got[1].Used != 701 || got[1].End != got[0].Start || got[1].Date != got[1].Start.Format(time.DateOnly) {
					t.Errorf("Usage = %+v, %v", got, err)
				}
			})
		})
	}
}

func TestReservationsInAnOutage(t *testing.T) {
	faults := map[string]func(*harness.Cluster){
		"reply lost":   func(c *harness.Cluster) { c.SetFault("n", "app", testnet.Fault{Drop: true}) },
		"request lost": func(c *harness.Cluster) { c.SetFault("app", "n", testnet.Fault{Drop: true}) },
		"refused":      func(c *harness.Cluster) { c.SetFault("app", "n", testnet.Fault{Refuse: true}) },
	}
	harness.Simulate(t, func(t *testing.T, cl *harness.Cluster) {
		n := cl.Add("n")
		startForReserving(n)
		for name, fault := range faults {
			for _, mode := range []goclient.Mode{goclient.Error, goclient.Closed, goclient.Open, goclient.Local} {
				key, c := fmt.Sprint(name, ", ", mode), newReserver(t, cl, goclient.Options{Mode: mode, Failures: 1}, n)
				before := c.reserve(key)
				time.Sleep(time.Millisecond) // mode Local learns the policies
				fault(cl)
				var allowed []*goclient.Reservation
				for range 2 { // the second meets an open breaker
					if r, err := c.Reserve(t.Context(), estimate(key)); mode == goclient.Error {
						c.is(err, goclient.ErrUnavailable)
					} else if err != nil || r.Reason != mode.String() {
						t.Fatalf("%s: %+v, %v", key, r, err)
					} else if r.Allowed {
						allowed = append(allowed, r)
					}
				}
				if len(allowed) > 0 {
					began := time.Now()
					c.is(allowed[1].Settle(t.Context(), 20, 1), nil)
					c.is(allowed[1].Cancel(), nil)
					if time.Since(began) > 0 {
						t.Errorf("%s: Settle waits in spite of the failure mode", key)
					}
				}
				if mode == goclient.Local {
					c.holds(key, 520, 1) // of this process's share
				}
				time.AfterFunc(2*time.Second, cl.Heal)
				c.is(before.Settle(t.Context(), 1, 1), nil)
				time.Sleep(4 * time.Second)
				for _, r := range allowed {
					c.is(r.Settle(t.Context(), 20, 1), nil)
				}
				cl.Eventually("the queue is empty", func() bool { return c.Stats().Queued == 0 })
				c.holds(key, 1+20*int64(len(allowed)), 0)
				if c.Stats().Stranded != 0 {
					t.Errorf("%s: %+v", key, c.Stats())
				}
			}
		}
	})
}

func TestRetriedChecksCountOnceInAFailover(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, cl *harness.Cluster) {
		g := cl.AddGroup("n", 3)
		startForReserving(g...)
		leader := g.AwaitLeader()
		o := goclient.Options{Retry: 5 * time.Second, Mode: goclient.Open, Timeout: 50 * time.Millisecond}
		dialed := newReserver(t, cl, o, append(harness.Group{leader}, g.Without(leader)...)...)
		o.Direct = g.Without(leader)[0].Server()
		var callers sync.WaitGroup
		for key, c := range map[string]reserver{"dialed": dialed, "direct": newReserver(t, cl, o)} {
			callers.Go(func() {
				for range 9 {
					if r, _, err := c.LimitAll(t.Context(), estimate(key)...); err != nil || r.Reason != "ok" {
						t.Errorf("%s: %+v, %v", key, r, err)
					}
					time.Sleep(20 * time.Millisecond)
				}
				c.holds(key, 9*500, 9)
				if c.Stats().Unknown == 0 {
					t.Errorf("%s: no reply was lost: %+v", key, c.Stats())
				}
			})
		}
		time.Sleep(50 * time.Millisecond)
		cl.SetFault(leader.Name, "app", testnet.Fault{Drop: true})
		time.Sleep(30 * time.Millisecond)
		cl.Isolate(leader.Name, g.Names()...)
		callers.Wait()
	})
}

// startTwoShards starts the shards a1 and b1, and returns a router. The keys {a} and {b} are on different shards.
func startTwoShards(cl *harness.Cluster) *harness.Node {
	return startShards(cl, cl.AddGroup("a", 1), cl.AddGroup("b", 1))
}

func startShards(cl *harness.Cluster, first, second harness.Group) (router *harness.Node) {
	startForReserving(first[0], second[0])
	first.AddShard(second)
	cl.Eventually("the slots are spread", func() bool {
		return harness.Fields(first[0].Must("SHARDS", "REBALANCE", "TOKEN", "test"))["done"] == int64(1)
	})
	router = cl.AddMember("router", first)
	router.Start()
	harness.Group{router}.AwaitServing()
	time.Sleep(3 * time.Second)
	return router
}

// The server forgets a settled receipt after 30 s, and by default any other too. The outages here last longer.
func TestSettleOutlastsTheOutageOfAShard(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, cl *harness.Cluster) {
		router := startTwoShards(cl)
		observer := newReserver(t, cl, goclient.Options{Timeout: time.Second}, router)
		for i, failOpen := range []bool{true, false} { // whether the shard hangs during Reserve already
			c := newReserver(t, cl, goclient.Options{Mode: goclient.Open}, router)
			up, down := fmt.Sprint("{b}", i), fmt.Sprint("{a}", i)
			observer.holds(up, 0, 0)
			observer.holds(down, 0, 0)
			hang := func() { cl.SetFault("router", "b1", testnet.Fault{Drop: true}) }
			if failOpen {
				hang()
			}
			r, err := c.Reserve(t.Context(), []goclient.Request{goclient.For("budget", up, goclient.Cost(500)), goclient.For("budget", down, goclient.Cost(500))})
			if err != nil || !r.Allowed || (r.Reason == "open") != failOpen {
				t.Fatalf("Reserve = %+v, %v", r, err)
			}
			hang()
			c.is(r.Settle(t.Context(), 700, 800), nil)
			time.Sleep(36 * time.Second)
			observer.holds(up, 700, 0)
			if s := c.Stats(); s.Queued != 1 || s.Stranded != 0 {
				t.Errorf("only the lost shard's cost should wait: %+v", s)
			}
			cl.Heal()
			cl.Eventually("the queue is empty", func() bool { return c.Stats().Queued == 0 })
			c.is(r.Settle(t.Context(), 1, 800), goclient.ErrConflict)
			c.is(r.Settle(t.Context(), 700, 800), nil)
			observer.holds(up, 700, 0)
			observer.holds(down, 800, 0)
		}
	})
}

// Two limits on two shards are equally scarce, so requests that name them in opposite orders lose races.
func TestReservationsThatRaceBetweenShards(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, cl *harness.Cluster) {
		router := startTwoShards(cl)
		for _, to := range []string{"a1", "b1"} {
			cl.SetFault("router", to, testnet.Fault{Delay: 10 * time.Millisecond})
		}
		c := newReserver(t, cl, goclient.Options{Timeout: time.Second}, router)
		c.holds("{a}", 0, 0)
		for policy, all := range map[string]int64{"budget": 100000, "streams": 9} {
			var callers sync.WaitGroup
			var denied atomic.Int64
			a, b := goclient.For(policy, "{a}", goclient.Cost(all)), goclient.For(policy, "{b}", goclient.Cost(all))
			for _, requests := range [][]goclient.Request{{a, b}, {b, a}} {
				callers.Go(func() {
					if r, err := c.Reserve(t.Context(), requests); err == nil && !r.Allowed {
						denied.Add(1)
					}
				})
			}
			callers.Wait()
			if denied.Load() != 2 {
				t.Fatalf("%s: %d are denied, so there was no race", policy, denied.Load())
			}
		}
		time.Sleep(time.Second)
		c.holds("{a}", 0, 0)
		c.holds("{b}", 0, 0)
	})
}

func TestIDsBypassLoans(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, cl *harness.Cluster) {
		n := cl.Add("n")
		n.Start()
		const hot = "token-bucket:100000:100000/s"
		c := newReserver(t, cl, goclient.Options{Borrow: true, Retry: time.Second}, n)
		local := func(options ...goclient.Option) bool {
			time.Sleep(time.Millisecond)
			r, err := c.Limit(t.Context(), hot, "k", options...)
			c.is(err, nil)
			return r.Local
		}
		for range 300 {
			local()
		}
		if local(goclient.ID("a")) || !local() {
			t.Errorf("only the check without an ID should be decided from a loan: %+v", c.Stats())
		}
		ttl := goclient.TTL(5 * time.Second)
		all, _, err := c.LimitAll(t.Context(), goclient.For(hot, "k", ttl))
		c.is(err, nil)
		if !all.Local || !local(ttl) || local(ttl, goclient.ID("b")) || local(ttl, goclient.Peek()) {
			t.Errorf("a TTL should not change which checks are decided from a loan: %+v", c.Stats())
		}
		if _, err := c.Limit(t.Context(), hot, "k", goclient.TTL(-time.Second)); err == nil {
			t.Error("a loan hides an invalid TTL")
		}
		_, err = newReserver(t, cl, goclient.Options{Direct: n.Server()}).Limit(t.Context(), hot, "k", ttl, goclient.Peek())
		c.is(err, nil)
		r, _ := c.Reserve(t.Context(), []goclient.Request{goclient.For(hot, "k")})
		c.is(r.Settle(t.Context(), 5), nil)
	})
}
