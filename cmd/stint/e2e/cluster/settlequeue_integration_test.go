//go:build integration && unix

package cluster

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	goclient "github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// billedApp does work of a second through a Go client with its defaults, and counts what that has really cost.
type billedApp struct {
	reserver
	key          string
	done, failed atomic.Int64 // units, and reservations that did not run
}

func (a *billedApp) work(cost int64) {
	r, err := a.Reserve(a.t.Context(), []goclient.Request{goclient.For("budget", a.key, goclient.Cost(500)), goclient.For("streams", a.key)})
	if err != nil || !r.Allowed {
		a.failed.Add(1)
		return
	}
	time.Sleep(time.Second)
	a.done.Add(cost)
	a.is(r.Settle(a.t.Context(), cost, 1), nil)
}

func TestTheGoClientBillsExactlyThroughOutages(t *testing.T) {
	link := func(from, to string, fault testnet.Fault, lasts time.Duration) func(*harness.Cluster, harness.Group) {
		return func(cl *harness.Cluster, _ harness.Group) {
			cl.SetFault(from, to, fault)
			time.Sleep(lasts)
			cl.Heal()
		}
	}
	for name, x := range map[string]struct {
		nodes int
		fault func(*harness.Cluster, harness.Group) // the leader is first
	}{
		"a restart of 8 s": {1, func(_ *harness.Cluster, g harness.Group) {
			g[0].Stop()
			time.Sleep(8 * time.Second)
			g[0].Start()
		}},
		"requests are lost for 30 s": {1, link("app", "n", testnet.Fault{Drop: true}, 30*time.Second)},
		"replies are lost for 30 s":  {1, link("n", "app", testnet.Fault{Drop: true}, 30*time.Second)},
		"requests are held for 30 s": {1, link("app", "n", testnet.Fault{Hold: true}, 30*time.Second)},
		"the leader's machine dies": {3, func(cl *harness.Cluster, g harness.Group) {
			cl.Isolate(g[0].Name, append(g.Names(), "app")...)
			g[0].Kill()
		}},
		"the leader is cut off for 30 s": {3, func(cl *harness.Cluster, g harness.Group) {
			cl.Isolate(g[0].Name, g.Names()...)
			time.Sleep(30 * time.Second)
			cl.Heal()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, cl *harness.Cluster) {
				var g harness.Group
				if x.nodes == 1 {
					g = harness.Group{cl.Add("n")}
					startForReserving(g...)
				} else {
					g = cl.AddGroup("n", x.nodes)
					startForReserving(g...)
					leader := g.AwaitLeader()
					g = append(harness.Group{leader}, g.Without(leader)...)
				}
				var apps []*billedApp
				addApp := func(key string, o goclient.Options, nodes ...*harness.Node) {
					o.OnUnsettled = func(u goclient.Unsettled) {
						if !u.MaybeApplied { // the bill below shows that those were applied
							t.Errorf("given up: %+v", u)
						}
					}
					apps = append(apps, &billedApp{reserver: newReserver(t, cl, o, nodes...), key: key})
				}
				addApp("short", goclient.Options{Timeout: 50 * time.Millisecond, Retry: -1}, g...) // the defaults can outlast a failover
				for _, mode := range []goclient.Mode{goclient.Error, goclient.Closed, goclient.Open, goclient.Local, goclient.Policy} {
					addApp(mode.String(), goclient.Options{Mode: mode}, g...)
					addApp(mode.String()+" once", goclient.Options{Mode: mode, Retry: -1}, g...)
				}
				addApp("retry", goclient.Options{Retry: time.Second}, g...)
				if x.nodes > 1 {
					addApp("embedded", goclient.Options{Direct: g[1].Server()})
				}
				var jobs sync.WaitGroup
				for _, app := range apps {
					for i := range 30 {
						jobs.Go(func() {
							time.Sleep(time.Duration(i*i) * 40 * time.Millisecond) // for 34 s, and most around the fault
							app.work(100 + 30*int64(i))
						})
					}
				}
				time.Sleep(1500 * time.Millisecond)
				x.fault(cl, g)
				jobs.Wait()
				for _, app := range apps {
					app.is(app.Close(), nil)
				}
				observer := newReserver(t, cl, goclient.Options{Timeout: time.Second, Retry: 5 * time.Second}, g...)
				for _, app := range apps {
					observer.holds(app.key, app.done.Load(), 0)
				}
				if apps[0].failed.Load() == 0 || apps[0].Stats().Retried == 0 {
					t.Errorf("the fault has missed the work: %+v", apps[0].Stats())
				}
			})
		})
	}
}

// The server stops a request for 30 s after its cancellation. The client's claim does so for the whole TTL.
func TestAReservationThatArrivesAfter45SecondsIsNotBilled(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, cl *harness.Cluster) {
		g := cl.AddGroup("n", 3)
		startForReserving(g...)
		c := newReserver(t, cl, goclient.Options{Retry: -1}, g...)
		c.holds("k", 0, 0)
		cl.SetFault("app", g[0].Name, testnet.Fault{Hold: true})
		_, err := c.Reserve(t.Context(), estimate("k")[:1])
		c.is(err, goclient.ErrUnavailable)
		time.Sleep(45 * time.Second)
		before := g[0].Info("INFO", "stats").Int("total_error_replies")
		cl.Heal()
		time.Sleep(time.Second)
		c.holds("k", 0, 0)
		if after := g[0].Info("INFO", "stats").Int("total_error_replies"); after == before {
			t.Error("the held request has not been rejected")
		}
	})
}

// The costs of a lost shard fill a sidecar's first read, and must not hold up the one behind them.
func TestCostsLandBehindThoseOfALostShard(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, cl *harness.Cluster) {
		const lost = 95 // the cost that can land has the least at stake, so it ends the third pipeline
		second := cl.AddGroup("b", 1)
		router := startShards(cl, cl.AddGroup("a", 1), second)
		observer := newReserver(t, cl, goclient.Options{Timeout: time.Second}, router)
		sidecar := cl.AddSidecar("sidecar", harness.Group{router})
		sidecar.Start()
		time.Sleep(3 * time.Second)                        // it learns the policies
		paddings := []string{"", strings.Repeat("x", 300)} // of the long keys, a read holds less than a pipeline
		var clients []reserver
		var reservations [][]*goclient.Reservation
		for _, padding := range paddings {
			c := newReserver(t, cl, goclient.Options{}, sidecar)
			var all []*goclient.Reservation
			for _, key := range append(slices.Repeat([]string{"{a}"}, lost), "{b}") {
				r, err := c.Reserve(t.Context(), estimate(key + padding)[:1])
				c.is(err, nil)
				all = append(all, r)
			}
			clients, reservations = append(clients, c), append(reservations, all)
		}
		second[0].Kill()
		sidecar.Stop() // so that the last cost is queued too
		for i, c := range clients {
			for n, r := range reservations[i] {
				c.is(r.Settle(t.Context(), int64(1000-n)), nil)
			}
		}
		sidecar.Start()
		time.Sleep(time.Minute)
		for i, c := range clients {
			observer.holds("{b}"+paddings[i], 1000-lost, 0)
			if s := c.Stats(); s.Queued != lost || s.Stranded != 0 {
				t.Errorf("only the lost shard's costs should wait: %+v", s)
			}
		}
	})
}

// An embedded server never returns, so there is nothing to wait for.
func TestSettlingAfterTheEmbeddedServerHasStopped(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, cl *harness.Cluster) {
		n := cl.Add("n")
		startForReserving(n)
		var lost []goclient.Unsettled
		c := newReserver(t, cl, goclient.Options{Direct: n.Server(), OnUnsettled: func(u goclient.Unsettled) { lost = append(lost, u) }})
		r, err := c.Reserve(t.Context(), estimate("k")[:1])
		c.is(err, nil)
		n.Stop()
		began := time.Now()
		c.is(r.Settle(t.Context(), 7), goclient.ErrUnavailable)
		_, err = c.Reserve(t.Context(), estimate("never sent"))
		c.is(err, goclient.ErrUnavailable)
		c.is(c.Close(), nil)
		if len(lost) != 1 || lost[0].Cost != 7 || lost[0].Reason != goclient.UnsettledClosed || lost[0].MaybeApplied || time.Since(began) > 0 {
			t.Errorf("after %v, given up: %+v", time.Since(began), lost)
		}
	})
}
