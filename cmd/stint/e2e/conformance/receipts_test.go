//go:build (integration || packages) && unix && !race

package conformance

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/contract"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestReceipts runs the contract of IDs, SETTLE and USAGE on every store.
func TestReceipts(t *testing.T) {
	for _, store := range []string{"single", "strict", "follower", "shards", "sidecar"} {
		t.Run(store, func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				p := placeOn(store, c)
				for _, s := range append([]contract.Scenario{contract.Usage, contract.DefaultWindow}, contract.Receipts...) {
					t.Log(s.Name)
					p.Run(t, s)
				}
			})
		})
	}
}

func placeOn(store string, c *harness.Cluster) *contract.Place {
	switch store {
	case "follower":
		c.AddGroup("n", 3)
	case "shards":
		for i := range 3 {
			c.AddGroup(fmt.Sprint("s", i+1, "n"), 1)
		}
	case "strict":
		c.Add("n").Config.Durability = "strict"
	default:
		c.Add("n")
	}
	nodes := harness.Group(c.Nodes)
	for _, n := range nodes {
		n.Config.EnableDebugCommand, n.Config.DebugClock = true, new(int64(contract.Begin))
	}
	nodes.Start()
	entry := nodes[len(nodes)-1]
	switch store {
	case "follower":
		entry = nodes.Without(nodes.AwaitLeader())[0]
	case "shards":
		nodes.AwaitServing()
		(&deployment{cluster: c, nodes: nodes}).addShards()
	case "sidecar":
		entry = c.AddSidecar("sidecar", nodes)
		entry.Start()
	}
	time.Sleep(3 * time.Second) // the format level rises, in virtual time
	return &contract.Place{
		Clock: func(ns int64) {
			for _, n := range nodes {
				n.Must("DEBUG", "CLOCK", fmt.Sprint(ns))
			}
		},
		Do: func(args ...string) any {
			to := entry
			if strings.Contains("POLICY OVERRIDE DEL", args[0]) { // a sidecar forwards none of them
				to = nodes[0]
			}
			reply, err := to.Do(args...)
			if text, ok := errors.AsType[harness.ReplyError](err); ok {
				return text
			} else if err != nil {
				return err
			}
			return reply
		},
	}
}
