//go:build unix

package cluster

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	goclient "github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// This file tests tiers, overrides and grants through the Go client, with its default timeout and no retries.

// planSeller is an application that sells plans.
type planSeller struct {
	*goclient.Client
	t   *testing.T
	ctx context.Context
}

func setSoldPolicies(g harness.Group) {
	if g[0].Config.Raft.Addr != "" {
		time.Sleep(3 * time.Second) // the format level rises
	}
	for _, spec := range []string{
		"api 100 100/s TIER free TIER pro 1000 200/s TIER fast 200 1000/s",
		"quota calendar-window 1000 month TIER free TIER pro 100000",
		"jobs concurrency 1 1m TIER pro 2",
		"credits calendar-window 0 lifetime",
		"budget calendar-window 1000 month HISTORY 2 TIER free TIER pro 100000",
		"prepaid calendar-window 0 month",
	} {
		g[0].Must(strings.Fields("POLICY SET " + spec)...)
	}
	time.Sleep(2 * time.Second) // all shards have them
}

func newPlanSeller(t *testing.T, o goclient.Options) planSeller {
	limits, err := goclient.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = limits.Close() })
	return planSeller{limits, t, t.Context()}
}

func (s planSeller) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// check wants the reason, the limit and what remains of it.
func (s planSeller) check(policy, key, want string, options ...goclient.Option) goclient.Result {
	s.t.Helper()
	r, err := s.Limit(s.ctx, policy, key, options...)
	if got := fmt.Sprint(r.Reason, " ", r.Remaining, "/", r.Limit); err != nil || got != want {
		s.t.Fatalf("%s %s: got %s, %v, want %s", policy, key, got, err, want)
	}
	return r
}

func TestGoClientGrantsOnceThroughAFailover(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		nodes := b.startShards([]int{3}, nil).nodes
		setSoldPolicies(nodes)
		leader := nodes.AwaitLeader()
		others := nodes.Without(leader)
		s := newPlanSeller(t, goclient.Options{Addrs: append([]string{leader.Addr()}, others.Addrs()...), Dial: b.Dialer("app"), Mode: goclient.Open})
		s.check("credits", "acme", "quota 0/0")

		// The leader applies the grant, its reply is lost, and it dies.
		b.SetFault(leader.Name, "app", testnet.Fault{Drop: true})
		granted := make(chan error)
		go func() {
			_, err := s.Grant(s.ctx, "credits", "acme", 100, "order-1")
			granted <- err
		}()
		time.Sleep(40 * time.Millisecond)
		if got := harness.Fields(leader.Must("INSPECT", "credits:acme"))["granted"]; got != int64(100) {
			t.Errorf("the first attempt has granted %v", got)
		}
		leader.Kill()
		s.must(<-granted)
		s.check("credits", "acme", "ok 99/100")
	})
}
