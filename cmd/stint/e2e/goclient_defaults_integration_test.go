//go:build integration && unix

package e2e

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestTheDefaultGoMiddlewareHoldsInAFailover(t *testing.T) {
	// To the other machines, a frozen process is a peer that receives and sends nothing.
	freeze := func(c *harness.Cluster, leader *harness.Node) {
		for _, other := range append(harness.Group(c.Nodes).Without(leader).Names(), "app") {
			c.SetFault(leader.Name, other, testnet.Fault{Hold: true})
			c.SetFault(other, leader.Name, testnet.Fault{Hold: true})
		}
	}
	kill := func(_ *harness.Cluster, leader *harness.Node) { leader.Kill() }
	for name, test := range map[string]struct {
		fail      func(*harness.Cluster, *harness.Node)
		viaLeader bool
		spentFail string // the FAIL option of the spent key's policy
	}{
		"frozen leader":                   {freeze, true, "error"},
		"frozen leader behind a follower": {freeze, false, "error"},
		"killed leader":                   {kill, true, "error"},
		"killed leader under FAIL open":   {kill, true, "open"},
		"frozen leader under FAIL open":   {freeze, false, "open"},
	} {
		t.Run(name, func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				nodes := c.AddGroup("n", 3)
				nodes.Start()
				nodes.AwaitServing()
				leader := nodes.AwaitLeader()
				followers := nodes.Without(leader)
				leader.Must("POLICY", "SET", "spent", "1", "1/d", "FAIL", test.spentFail)
				leader.Must("POLICY", "SET", "healthy", "1000", "1/d", "FAIL", "closed")
				c.Eventually("the format level allows IDs", func() bool {
					_, err := leader.Do("LIMIT", "spent", "alice", "1", "ID", "first")
					return err == nil
				})

				options := client.Options{Addrs: append(followers.Addrs(), leader.Addr()), Dial: c.Dialer("app")}
				if test.viaLeader {
					options.Addrs = append([]string{leader.Addr()}, followers.Addrs()...)
				}
				limits, err := client.New(options)
				if err != nil {
					t.Fatal(err)
				}
				defer limits.Close()

				const requests = 140 // 7 s
				var callers sync.WaitGroup
				for policy, want := range map[string]int{"spent": http.StatusTooManyRequests, "healthy": http.StatusOK} {
					callers.Go(func() {
						if got := countStatuses(limits, policy, requests); got[want] != requests {
							t.Errorf("the %s key got the statuses %v, want only %d", policy, got, want)
						}
					})
				}
				time.Sleep(time.Second)
				test.fail(c, leader)
				callers.Wait()

				remaining := nodes.AwaitLeader(leader).Must("LIMIT", "healthy", "alice", "0").([]any)[2].(int64)
				if charged := 1000 - remaining; charged != requests {
					t.Errorf("%d requests were charged %d times", requests, charged)
				}
			})
		})
	}
}

// countStatuses sends 20 requests a second through the middleware, however long their responses take.
func countStatuses(limits *client.Client, policy string, requests int) map[int]int {
	limited := httplimit.New(limits, policy, func(*http.Request) string { return "alice" })
	handler := limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	statuses := make(chan int)
	for range requests {
		go func() {
			response := httptest.NewRecorder()
			handler.ServeHTTP(response, httptest.NewRequest("GET", "/", nil))
			statuses <- response.Code
		}()
		time.Sleep(50 * time.Millisecond)
	}
	counts := make(map[int]int)
	for range requests {
		counts[<-statuses]++
	}
	return counts
}
