//go:build compat && unix

package compat

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/policy"
)

// TestGoPrograms runs testdata/plans, prepaid, rates and holder with the release's client and the current one, each against both servers.
func TestGoPrograms(t *testing.T) {
	currentDir := t.TempDir()
	buildCurrent := sync.OnceValue(func() error {
		_, err := tool(".", nil, "go", "build", "-buildvcs=false", "-ldflags=-s", "-o", currentDir,
			"./testdata/plans", "./testdata/prepaid", "./testdata/rates", "./testdata/holder")
		return err
	})
	eachRelease(t, from(policy.PlansLevel), func(t *testing.T, old *build) {
		must(t, buildCurrent())
		for builtWith, dir := range map[*build]string{old: old.dir, current: currentDir} {
			for _, server := range []*build{old, current} {
				n := newNode(t, "single", noRules...).start(server)
				n.runPlansProgram(builtWith, func() (string, error) { return tool(".", nil, filepath.Join(dir, "plans"), n.addr) })
				if hasOverage(old) {
					n.runPrepaidProgram(builtWith, func() (string, error) { return tool(".", nil, filepath.Join(dir, "prepaid"), n.addr) })
				}
				if hasComputedRates(old) {
					n.runRatesProgram(builtWith, func() (string, error) { return tool(".", nil, filepath.Join(dir, "rates"), n.addr) })
				}
				if hasHold(old) {
					n.runHolderProgram(builtWith, filepath.Join(dir, "holder"))
				}
				n.stop()
			}
		}
	})
}

// runHolderProgram runs a program that is written against the Go client of 0.8.
func (n *node) runHolderProgram(builtWith *build, program string) {
	n.do("POLICY SET exports concurrency 1 1h; POLICY SET pages calendar-window 1000 month")
	if _, err := tool(".", nil, program, n.addr); err != nil {
		n.t.Errorf("holder, with the client of %s and %s: %v", builtWith.name, n, err)
		return
	}
	n.expect("LIMIT pages acme PEEK", "[1 1000 880 ")
	n.expect("LIMIT exports acme", "[1 1 0 ") // the lease is released
}

// retrying returns a client that gives each check an ID, and fails open at the first outage.
func (n *node) retrying() *client.Client {
	c, err := client.New(client.Options{Addrs: []string{n.addr}, Retry: testnet.Patience, Timeout: testnet.Patience, Mode: client.Open, Failures: 1})
	must(n.t, err)
	n.t.Cleanup(func() { _ = c.Close() })
	return c
}

// limitsWithRetry wants each kind of check to enforce a limit of 1, with IDs or without. Keys begin with round.
func (n *node) limitsWithRetry(round string, ids bool) {
	ctx, ttl := n.t.Context(), client.TTL(time.Minute)
	const bucket, leases = "token-bucket:1:1/h", "concurrency:1:1h"
	all := func(r client.Result, _ []client.Result, err error) (client.Result, error) { return r, err }
	var c *client.Client
	var key string
	for i, check := range []func() (client.Result, error){
		func() (client.Result, error) { return c.Throttle(ctx, key, 1, "1/h") },
		func() (client.Result, error) { return c.Leak(ctx, key, 1, "1/h") },
		func() (client.Result, error) { return c.Window(ctx, key, 1, time.Hour, client.Log(), ttl) },
		func() (client.Result, error) { return c.Limit(ctx, bucket, key) },
		func() (client.Result, error) { return c.Limit(ctx, bucket, key, ttl) },
		func() (client.Result, error) {
			return all(c.LimitAll(ctx, client.For(leases, key, client.ID("a")), client.For(bucket, key, ttl)))
		},
	} {
		c, key = n.retrying(), fmt.Sprint(round, n.name, i)
		for _, want := range []string{"ok", "quota"} {
			if r, err := check(); err != nil || r.Reason != want {
				n.t.Errorf("%s, %s: check %d = %+v, %v; want %s", n, round, i, r, err, want)
			}
		}
		if s := c.Stats(); (s.WithoutID == 0) != ids || s.Invalid > 0 {
			n.t.Errorf("%s, %s: check %d: %+v", n, round, i, s)
		}
	}
}

// lacksReceipts wants checks to work without IDs, and the calls that need receipts to say so without opening the breaker.
func (n *node) lacksReceipts(round string) {
	n.limitsWithRetry(round, false)
	c, one := n.retrying(), client.For("token-bucket:9:1/h", round)
	_, single := c.Reserve(n.t.Context(), []client.Request{one})
	_, several := c.Reserve(n.t.Context(), []client.Request{one, one})
	for i, err := range []error{single, several, c.Settle(n.t.Context(), "a", one)} {
		if !errors.Is(err, client.ErrUnsupported) || c.Stats().Active {
			n.t.Errorf("%s, %s: call %d: %v, %+v", n, round, i, err, c.Stats())
		}
	}
}

func TestRetryWithAnOldServer(t *testing.T) {
	eachRelease(t, below(policy.ReceiptsLevel), func(t *testing.T, old *build) {
		n := newNode(t, "single").start(old)
		n.lacksReceipts("alone")
		c, lease := n.retrying(), client.For("concurrency:9:1h", "k")
		_, usage := c.Usage(t.Context(), "p", "k")
		_, wait := c.Leak(t.Context(), "k", 1, "1/h", client.MaxWait(0))
		_, leases := c.Reserve(t.Context(), []client.Request{lease, lease})
		_, both := c.Reserve(t.Context(), []client.Request{lease, lease}, client.MaxWait(0))
		for i, err := range []error{usage, wait, leases, both} {
			if !errors.Is(err, client.ErrUnsupported) {
				t.Errorf("call %d: %v", i, err)
			}
		}
		if old.level >= loansLevel {
			newSidecar(n, current).lacksReceipts("upstream")
		}
	})
}

// beforeReceipts selects the releases that have sidecars but no receipts.
func beforeReceipts(old *build) bool {
	return old.level >= loansLevel && old.level < policy.ReceiptsLevel
}

func TestOlderClusterGainsRetries(t *testing.T) {
	eachReleaseCostly(t, beforeReceipts, func(t *testing.T, old *build) {
		d := newCluster(t).start(old)
		d.replace(d[0], current)
		for _, leader := range d[:2] {
			d.lead(leader)
			for _, n := range d[:2] {
				n.lacksReceipts("led by " + leader.name)
			}
		}
		d.replace(d[1], current)
		d.replace(d[2], current)
		d.awaitFormatLevel()
		d[0].limitsWithRetry("upgraded", true)
	})
}

// TestAnOldSidecarOfACurrentServer wants IDs to pass through, and a policy with HISTORY to keep its failure mode. The
// release's Go client reads the same field with the same parser.
func TestAnOldSidecarOfACurrentServer(t *testing.T) {
	eachRelease(t, beforeReceipts, func(t *testing.T, old *build) {
		server := newNode(t, "single").start(current)
		server.do("POLICY SET billed calendar-window 5 month FAIL closed HISTORY 3")
		server.expect("POLICY GET billed", "HISTORY 3")
		sidecar := newSidecar(server, old)
		sidecar.limitsWithRetry("forwarded", true)
		if err := sidecar.retrying().Settle(t.Context(), "a", client.For("billed", "k")); !errors.Is(err, client.ErrUnsupported) {
			t.Errorf("Settle: %v", err)
		}
		server.stop()
		testnet.Eventually(t, "the sidecar denies by the policy's failure mode", func() bool {
			reply, _ := sidecar.try("LIMIT billed k")
			return fmt.Sprint(reply) == "[0 5 0 1000 0 closed]"
		})
	})
}
