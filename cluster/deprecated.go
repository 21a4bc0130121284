package cluster

import (
	"time"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// Status is the former name of [store.ClusterStatus].
//
// Deprecated: Use store.ClusterStatus. Some fields have changed: see the end of cluster/deprecated.go.
type Status = store.ClusterStatus

// Server is the former name of [store.ClusterNode].
//
// Deprecated: Use store.ClusterNode. Some fields have changed: see the end of cluster/deprecated.go.
type Server = store.ClusterNode

// Member is the replicated record of a node.
//
// Deprecated: Use the Nodes of [Group.Status].
type Member = state.Member

// Settings are the replicated settings of a cluster.
//
// Deprecated: Use ClusterID and FormatLevel of [Group.Status].
type Settings = state.Settings

// FormatLevel is the former name of [engine.FormatLevel].
//
// Deprecated: Use engine.FormatLevel.
const FormatLevel = engine.FormatLevel

// ErrNotLeader is the former name of [store.ErrNotLeader].
//
// Deprecated: Use store.ErrNotLeader.
var ErrNotLeader = store.ErrNotLeader

// RecoverFile is the name of the peers file for recovery from quorum loss.
//
// Deprecated: Operators write this file: see docs/reference/clustering.md.
const RecoverFile = recoverFile

// ErrStream is wrapped by the errors for a corrupt snapshot or backup.
//
// Deprecated: Treat any error of [CheckBackup] as an unusable backup.
var ErrStream = state.ErrStream

// ID returns the Raft ID of this node.
//
// Deprecated: Use ServerID of [Group.Status].
func (g *Group) ID() string { return string(g.id) }

// NodeID returns the name of this node.
//
// Deprecated: Use NodeID of [Group.Status].
func (g *Group) NodeID() string { return g.cfg.NodeID }

// Voters counts the voters of the committed configuration.
//
// Deprecated: Use Voters of [Group.Status].
func (g *Group) Voters() int { return g.Status().Voters }

// ClockAhead returns how far this node's wall clock was ahead when it was rejected as skewed.
//
// Deprecated: Use ClockRefused of [Group.Status].
func (g *Group) ClockAhead() time.Duration { return g.Status().ClockRefused }

// Ready is closed once this node has bootstrapped or joined a cluster.
//
// Deprecated: Use State or Serving of [Group.Status].
func (g *Group) Ready() <-chan struct{} { return g.ready }

// Moved reports whether a batch was rejected because the hash slot of its first request belongs to, or is moving
// to, another shard. If so, it updates the map that Shards returns with the owner named in why.
//
// Deprecated: Compare the Cause of [store.Batch.Reason] with [store.CauseMoved]. Shards is updated before the batch
// is done.
func (g *Group) Moved(why string) bool {
	r := store.ParseReason(why)
	if r.Cause == store.CauseMoved {
		g.shards.Hint(r.Slots)
	}
	return r.Cause == store.CauseMoved
}

// Status and Server are aliases of types in package store, whose fields differ from release 0.1. A program written
// for 0.1 needs these changes:
//
//   - Node, ID, Level of a cluster's status or node → NodeID, ServerID, FormatLevel
//   - Cluster, Servers, Latest → ClusterID, Nodes, LatestTime
//   - Snapshots, SnapshotFailures → SnapshotsTaken, SnapshotsFailing
//   - ForwardLost, Unknown, FencedOff → ForwardsLost, Indeterminate, Fenced; all counters are in the embedded
//     ClusterCounts
//   - Ready, Alone, LastContact → derive them from State and Nodes
//   - ClusterNode.Client → Clients
//   - PersistInfo.Durability → server.Config.Durability
