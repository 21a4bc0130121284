//go:build unix

package harness

import (
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/health"
)

// NotReadyReason returns why a node with a Raft log fails /readyz, or "". It applies the rule of /readyz to INFO, because
// most nodes have no admin port. Like embedded.Server.WaitReady, it ignores that a cluster waits to become a shard.
func (n *Node) NotReadyReason() string {
	info := health.Info(n.Info("INFO"))
	if info["raft_serving"] != "1" {
		return "it does not serve: " + info["raft_why_not_serving"]
	}
	for _, member := range info.Nodes() {
		switch {
		case member["node"] != info["raft_node_id"]:
		case member["role"] == store.RoleJoining:
			return "it has no vote yet"
		case member["catching_up"] == "1":
			return "it is catching up"
		}
	}
	return ""
}

// AwaitReady waits until every running node is ready; see NotReadyReason. It writes no key.
//
// A follower forwards commands as soon as it knows its leader, but a new one applies no rules until it has caught up.
// So a test that uses rules needs AwaitReady: neither AwaitServing nor a decided command is enough.
func (g Group) AwaitReady() {
	for _, n := range g {
		c := n.cluster
		c.T.Helper()
		if !n.Running() || n.paused.Load() {
			continue
		}
		var reason string
		if !testnet.Await(testnet.Patience, func() bool { c.CheckAlive(); reason = n.NotReadyReason(); return reason == "" }) {
			c.T.Fatalf("node %s is not ready after %v: %s", n.Name, testnet.Patience, reason)
		}
	}
}
