//go:build integration && unix

package cluster

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
)

// A sidecar has a revision from the first shard, and then only reaches a node of the second, which lacks it.
func TestASidecarIsAheadOfItsShard(t *testing.T) {
	for _, via := range []string{"leader", "follower"} {
		t.Run(via, func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				first, second := c.AddGroup("a", 1), c.AddGroup("b", 2)
				for _, n := range second {
					n.Config.DecisionTimeout = 2 * time.Second
				}
				first.Start()
				second.Start()
				first.AddShard(second)
				c.Eventually("the slots have moved", func() bool {
					return harness.Fields(first[0].Must("SHARDS", "REBALANCE", "TOKEN", "t"))["done"] == int64(1)
				})
				apply := func(policy string) {
					_, err := first[0].Server().Apply(t.Context(), embedded.Change{Confirmed: true, Files: []embedded.File{
						{Kind: embedded.Policies, Path: "p", Text: []byte("policies: {" + policy + ": {capacity: 1, rate: 1/d}}")},
						{Kind: embedded.Rules, Path: "r", Text: []byte("rules: [{policy: " + policy + ", key: 'header:X-Key'}]")},
					}})
					if err != nil {
						t.Fatal(err)
					}
				}
				apply("old")
				tag := ""
				for i := 0; tag == ""; i++ { // one of the second shard
					before := second[0].Info("INFO", "keyspace")["db0"]
					second[0].Must("SET", fmt.Sprintf("{%d}", i), "1")
					time.Sleep(time.Second)
					if second[0].Info("INFO", "keyspace")["db0"] != before {
						tag = fmt.Sprintf("{%d}", i)
					}
				}
				entry := second.AwaitLeader()
				if via == "follower" {
					entry = second.Without(entry)[0]
				}
				sidecar := c.AddSidecar("sidecar", harness.Group{first[0], entry})
				c.Isolate("sidecar", entry.Name)
				c.Isolate(first[0].Name, second.Names()...)
				apply("new")
				sidecar.Start()
				c.Eventually("the sidecar is connected", func() bool { return sidecar.Info("INFO")["upstream_up"] == "1" })
				c.Heal()
				c.Isolate(first[0].Name, append(second.Names(), "sidecar")...)
				c.Eventually("the sidecar has moved", func() bool { return sidecar.Info("INFO")["upstream_node"] == entry.Addr() })
				time.Sleep(10 * time.Second)
				if i := sidecar.Info("INFO"); i["upstream_node"] != entry.Addr() || i["upstream_errors"] != "0" || i["revision"] != "2" {
					t.Fatalf("the sidecar has gone back, or has left its node:\n%s", sidecar.Log())
				}

				check := func() string {
					w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/check/", nil)
					r.Header.Set("X-Key", tag)
					sidecar.Server().Handler().ServeHTTP(w, r)
					return fmt.Sprint(w.Code, w.Header())
				}
				if got := check(); !strings.HasPrefix(got, "503") || !strings.Contains(sidecar.Log(), "has not yet got the newest revision") {
					t.Errorf("while the shard is behind: %s\n%s", got, sidecar.Log())
				}
				// Further requests do not wait, and those behind them in a pipeline are decided.
				conn, begun := c.Conn("client", sidecar.Addr()), time.Now()
				defer conn.Close()
				enforce := func(policy string) []string {
					return []string{"ENFORCE", "error", "together", policy, tag, "1", "default", "", "", ""}
				}
				err := conn.Send(time.Minute, enforce("new"), enforce("new"), enforce("old"))
				replies, _ := conn.Receive(3)
				if err != nil || len(replies) != 3 || !strings.Contains(fmt.Sprint(replies[1]), "newest revision") || !strings.HasPrefix(fmt.Sprint(replies[2]), "[[1 1 0 ") || time.Since(begun) > 100*time.Millisecond {
					t.Errorf("after %v: %v, %v", time.Since(begun), replies, err)
				}
				for _, n := range c.Nodes {
					if strings.Contains(n.Log(), "unknown policy") || strings.Contains(n.Log(), "unknown_policy") {
						t.Errorf("%s has met a rule without its policy:\n%s", n.Name, n.LogTail())
					}
				}

				// A request waits for the revision.
				time.Sleep(2 * time.Second)
				begun = time.Now()
				time.AfterFunc(100*time.Millisecond, c.Heal)
				if got := check(); !strings.HasPrefix(got, "200") || !strings.Contains(got, "new") {
					t.Errorf("after %v: %s", time.Since(begun), got)
				}
			})
		})
	}
}
