// Package probe implements the readiness check that HTTP and gRPC health checks share.
package probe

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/introspect"
)

// Awaited is why a cluster that is meant to be a shard decides nothing before it has been added. Where one load balancer
// is in front of all shards, it would be a second, empty limiter, and its first key would keep it from being added.
const Awaited = "this cluster waits to become a shard: add it with stint shards add"

// NotReady says in one line why a node cannot decide, or is not yet a voter that has caught up. It is empty if the
// node is ready. Rollouts wait for that.
func NotReady(node *introspect.Server) string {
	if node.Sidecar != nil {
		return node.Sidecar.NotReady()
	}
	if node.Cluster == nil {
		return ""
	}
	if reason := exclusionReason(node); reason != "" {
		return reason
	}
	status := node.Cluster.Status()
	ok, reason := status.Ready()
	if ok {
		return ""
	}
	return cmp.Or(strings.Join(strings.Fields(reason), " "), "no decision can be made through this node now")
}

// NotServing is NotReady for load balancers. A node whose failure mode answers in an outage must stay with them, or a
// quorum loss would take all nodes away and leave nobody to answer.
func NotServing(node *introspect.Server) string {
	if mode := node.Asker.Mode; mode == policy.FailOpen || mode == policy.FailLocal {
		return exclusionReason(node)
	}
	return NotReady(node)
}

// Rollout is the check of an orchestrator that has one flag for its load balancer and its rollouts, as Kubernetes does.
// The zero value is ready for use.
type Rollout struct{ joined atomic.Bool }

// NotReady is the package's NotReady until the node has first been ready, so that a release that cannot join stops its
// rollout, and NotServing from then on. It also passes while the quorum is lost to nodes that do not run: the rollout
// that repairs them replaces them only after this node.
func (r *Rollout) NotReady(node *introspect.Server) string {
	reason := NotReady(node)
	switch {
	case reason == "" && !r.joined.Load() && isDemotedMember(node):
		return "this node has not got its vote back yet: wait for it before you stop another one"
	case reason == "":
		r.joined.Store(true)
	case node.Cluster != nil && node.Cluster.Status().QuorumStopped:
		return exclusionReason(node)
	case r.joined.Load():
		return NotServing(node)
	}
	return reason
}

// isDemotedMember reports whether a node with a members file is demoted. It has left, and is either back or about to stop.
func isDemotedMember(node *introspect.Server) bool {
	if node.Cluster == nil {
		return false
	}
	s := node.Cluster.Status()
	return s.MembersDeclared > 0 && slices.ContainsFunc(s.Nodes, func(n store.ClusterNode) bool { return n.ServerID == s.ServerID && !n.Voter })
}

// exclusionReason says why a node is no part of the deployment, if so. The state of other shards is no reason: all nodes
// share it, and the keys of the remaining shards still need a node to go through.
func exclusionReason(node *introspect.Server) string {
	if node.Awaited() {
		return Awaited
	}
	if reason := node.Asker.Exclusion(); reason != "" {
		return reason
	}
	if m := node.Shards(); m != nil && m.Find(m.Self) == nil {
		return "the shard of this node has been removed: stop the node"
	}
	return ""
}
