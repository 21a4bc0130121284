package introspect

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// This file implements the readiness check that HTTP and gRPC health checks share.

// AwaitsShardAdd is the not-ready reason of a cluster that is waiting to be added as a shard. Such a cluster must not
// decide checks: behind a load balancer shared by all shards it would act as a second, empty limiter, and once it
// stored a key it could not be added.
const AwaitsShardAdd = "this cluster waits to become a shard: add it with stint shards add"

// NotReady returns a one-line reason if the node cannot decide checks or is not yet a caught-up voter. It returns
// "" if the node is ready, which is what rollouts wait for.
func NotReady(node *Server) string {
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

// NotServing is like NotReady, but for load balancers. A node with the failure mode "open" or "local" stays in
// rotation during an outage. Otherwise a quorum loss would remove all nodes, and none could apply the failure mode.
func NotServing(node *Server) string {
	if mode := node.Asker.Mode; mode == policy.FailOpen || mode == policy.FailLocal {
		return exclusionReason(node)
	}
	return NotReady(node)
}

// Rollout is the readiness check for orchestrators such as Kubernetes, which use one probe for both load balancing
// and rollouts. The zero value is ready for use.
type Rollout struct{ joined atomic.Bool }

// NotReady returns why the node is not ready, or "". Until the node first becomes ready, it uses the package-level
// NotReady, so that a release that cannot join halts the rollout. From then on it uses NotServing.
//
// A quorum loss caused by stopped nodes does not make this node unready. Otherwise the rollout would wait for this
// node instead of repairing the stopped ones.
func (r *Rollout) NotReady(node *Server) string {
	reason := NotReady(node)
	switch {
	case reason == "" && !r.joined.Load() && isDemotedMember(node):
		return "this node has not rejoined as a voter yet: wait before stopping another node"
	case reason == "":
		r.joined.Store(true)
	case node.Cluster != nil && node.Cluster.Status().QuorumStopped:
		return exclusionReason(node)
	case r.joined.Load():
		return NotServing(node)
	}
	return reason
}

// isDemotedMember reports whether the node uses a members file and is currently a non-voter. Such a node has left
// the cluster, and has either returned or is about to stop.
func isDemotedMember(node *Server) bool {
	if node.Cluster == nil {
		return false
	}
	s := node.Cluster.Status()
	return s.MembersDeclared > 0 && slices.ContainsFunc(s.Nodes, func(n store.ClusterNode) bool { return n.ServerID == s.ServerID && !n.Voter })
}

// exclusionReason returns why the node is not part of the deployment, or "". It ignores outages of other shards,
// which affect all nodes alike: requests for the remaining shards still need a node to go through.
func exclusionReason(node *Server) string {
	if node.Awaited() {
		return AwaitsShardAdd
	}
	if reason := node.Asker.Exclusion(); reason != "" {
		return reason
	}
	if m := node.Shards(); m != nil && m.Find(m.Self) == nil {
		return "the shard of this node has been removed: stop the node"
	}
	return ""
}
