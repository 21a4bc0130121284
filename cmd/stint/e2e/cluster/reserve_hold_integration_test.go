//go:build integration && unix

package cluster

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	goclient "github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// This file tests Reservation.Hold of the Go client against whole nodes, in virtual time.

const shortLeases = "concurrency 5 5s"

func startForHolding(nodes ...*harness.Node) {
	startForReserving(nodes...)
	nodes[0].Must(strings.Fields("POLICY SET streams " + shortLeases)...)
}

// streamFor returns work that lasts for d, or until its context ends.
func streamFor(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// offerStreams offers five streams every 6 s, three times, and calls run for each stream that is allowed. It waits
// for the streams, and returns their number.
func (c reserver) offerStreams(key string, run func(*goclient.Reservation)) (allowed int) {
	var streams sync.WaitGroup
	defer streams.Wait()
	for range 3 {
		for range 5 {
			r, err := c.Reserve(c.t.Context(), estimate(key))
			c.is(err, nil)
			if err == nil && r.Allowed {
				allowed++
				streams.Go(func() { run(r) })
			}
		}
		time.Sleep(6 * time.Second)
	}
	return allowed
}

func TestHoldKeepsTheConcurrencyLimitOfReservations(t *testing.T) {
	for _, way := range []string{"network", "direct", "alone", "fallback"} {
		t.Run(way, func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, cl *harness.Cluster) {
				n, ctx := cl.Add("n"), t.Context()
				startForHolding(n)
				policies := map[string]string{"budget": reservedPolicies["budget"], "streams": shortLeases}
				c := newReserver(t, cl, map[string]goclient.Options{
					"network":  {Addrs: []string{n.Addr()}, Dial: cl.Dialer("app")},
					"direct":   {Direct: n.Server()},
					"alone":    {Mode: goclient.Local, Policies: policies},
					"fallback": {Addrs: []string{n.Addr()}, Dial: cl.Dialer("app"), Mode: goclient.Local, Policies: policies},
				}[way])
				if way == "fallback" {
					n.Kill()
				}

				allowed := c.offerStreams("plain", func(*goclient.Reservation) { time.Sleep(time.Minute) })
				if allowed != 5 {
					t.Errorf("without Hold, %d streams ran", allowed)
				}

				allowed = c.offerStreams("held", func(r *goclient.Reservation) {
					c.is(r.Hold(ctx, streamFor(time.Minute)), nil)
					c.is(r.Settle(ctx, 700, 1), nil)
				})
				if allowed != 5 {
					t.Errorf("with Hold, %d streams ran", allowed)
				}
				c.holds("held", 5*700, 0)
			})
		})
	}
}

func TestHoldOfAReservation(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, cl *harness.Cluster) {
		n, ctx := cl.Add("n"), t.Context()
		startForHolding(n)
		c := newReserver(t, cl, goclient.Options{}, n)
		holdAndSettle := func(key string, r *goclient.Reservation, leases int64) {
			t.Helper()
			c.is(r.Hold(ctx, streamFor(time.Minute)), nil)
			c.holds(key, 500, leases)
			c.is(r.Settle(ctx, 700, 1), nil)
			c.holds(key, 700, leases-1)
		}

		r := c.reserve("late")
		time.Sleep(4900 * time.Millisecond)
		holdAndSettle("late", r, 1)

		c.reserve("repeated", goclient.ID("job"))
		holdAndSettle("repeated", c.reserve("repeated", goclient.ID("job")), 1)

		// Another holder's long lease hides the policy's TTL in the reply.
		n.Must("RENEW", "streams:shared", c.reserve("shared", goclient.ID("other")).ID, "1h")
		n.Must("SETTLE", "budget:shared", "other", "0")
		holdAndSettle("shared", c.reserve("shared"), 2)

		r = c.reserve("too late", goclient.TTL(10*time.Second))
		time.Sleep(15 * time.Second)
		c.is(r.Hold(ctx, streamFor(0)), goclient.ErrLeaseLost)
		c.holds("too late", 500, 0)

		r = c.reserve("lost")
		err := r.Hold(ctx, func(ctx context.Context) error {
			n.Must("RELEASE", "streams:lost", r.ID)
			return streamFor(time.Minute)(ctx)
		})
		c.is(err, goclient.ErrLeaseLost)
		c.is(r.Settle(ctx, 700, 1), goclient.ErrNoReceipt)
		c.holds("lost", 700, 0)

		r = c.reserve("settled inside")
		err = r.Hold(ctx, func(ctx context.Context) error {
			c.is(r.Settle(ctx, 700, 1), nil)
			return streamFor(time.Minute)(ctx)
		})
		c.is(err, nil)
		c.holds("settled inside", 700, 0)

		// The receipt expires, but the lease lasts until Settle.
		r = c.reserve("expired", goclient.TTL(10*time.Second))
		c.is(r.Hold(ctx, streamFor(time.Minute)), nil)
		c.holds("expired", 500, 1)
		c.is(r.Settle(ctx, 700, 1), goclient.ErrNoReceipt)
		c.holds("expired", 500, 0)
	})
}

func TestHoldRenewsUnderATierOnEveryShard(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, nil)
		s.finish(s.nodes[0], rebalance)
		setSoldPolicies(s.nodes)
		c := newPlanSeller(t, goclient.Options{Addrs: s.nodes.Addrs(), Dial: b.Dialer("app")})
		keys := []string{"acme", "globex", "initech"} // in slots of both shards
		requests := []goclient.Request{goclient.For("concurrency:1:5s", "inline")}
		for _, key := range keys {
			requests = append(requests, goclient.For("jobs@pro", key))
		}
		r, err := c.Reserve(c.ctx, requests)
		c.must(err)
		c.must(r.Hold(c.ctx, streamFor(90*time.Second)))
		for _, key := range keys {
			c.check("jobs@pro", key, "ok 1/2", goclient.Cost(0))
		}
		c.must(r.Settle(c.ctx, 1, 1, 1, 1))
		for _, key := range keys {
			c.check("jobs@pro", key, "ok 2/2", goclient.Cost(0))
		}
	})
}

func TestHoldKeepsTheLimitThroughAFailover(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		nodes := b.startShards([]int{3}, nil).nodes
		time.Sleep(3 * time.Second) // the format level rises
		nodes[0].Must(strings.Fields("POLICY SET budget " + reservedPolicies["budget"])...)
		nodes[0].Must(strings.Fields("POLICY SET streams " + shortLeases)...)
		c := newReserver(t, b.Cluster, goclient.Options{Retry: 5 * time.Second}, nodes...)
		var killed atomic.Bool
		leader := nodes.AwaitLeader()
		allowed := c.offerStreams("acme", func(r *goclient.Reservation) {
			err := r.Hold(t.Context(), func(ctx context.Context) error {
				time.Sleep(1600 * time.Millisecond) // just before a renewal, when the leases have the least time left
				if killed.CompareAndSwap(false, true) {
					leader.Kill()
				}
				return streamFor(20 * time.Second)(ctx)
			})
			c.is(err, nil)
			c.is(r.Settle(t.Context(), 700, 1), nil)
		})
		if allowed != 5 {
			t.Errorf("%d streams ran", allowed)
		}
		c.holds("acme", 5*700, 0)
	})
}
