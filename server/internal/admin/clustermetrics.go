package admin

import (
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// raftStates are the states of a node.
var raftStates = []string{"leader", "follower", "candidate", "joining", "stopped"}

// collectCluster emits the Raft metrics, also on a node that is still joining. shardLabel is nil without shards. It
// is added to the metrics that alerts compare between nodes, because each shard has its own leader and log.
func (m metrics) collectCluster(c *store.ClusterStatus, shardLabel []string) {
	m.gauge("raft_info", "Always 1. The labels are the ids of this node and its cluster.", 1, "node", c.NodeID, "server", c.ServerID, "cluster", c.ClusterID)
	states := raftStates
	if c.State != "" && !slices.Contains(states, c.State) {
		states = append(slices.Clone(states), c.State)
	}
	for _, state := range states {
		m.gauge("raft_state", "1 for the current state of this node, and 0 for the others. The state is leader, follower, candidate, joining or stopped.", state == c.State, "state", state)
	}
	leads := c.State == "leader"
	m.gauge("raft_is_leader", "1 if this node is the leader.", leads, shardLabel...)
	m.gauge("raft_leader_known", "1 if this node knows the leader.", c.Leader != nil)
	m.gauge("raft_term", "The Raft term, which grows with each election.", c.Term)
	voters, unreachable := 0, 0
	for _, n := range c.Nodes {
		if n.Voter {
			voters++
			if n.Contact >= 0 && !n.Alive {
				unreachable++
			}
		}
	}
	m.gauge("raft_voters", "Voters of the cluster.", voters)
	m.gauge("raft_nonvoters", "Members of the cluster that do not vote.", len(c.Nodes)-voters)
	if leads {
		m.gauge("raft_voters_unreachable", "Voters that do not respond. Only the leader has this metric.", unreachable)
	}
	contact := time.Duration(0)
	if !leads && c.Leader != nil {
		contact = max(c.Leader.Contact, 0)
	}
	m.gauge("raft_last_contact_seconds", "Time since this node last heard from the leader. 0 on the leader.", contact)
	m.gauge("raft_format_level", "Version of the format of the log and snapshots. It rises when all nodes are upgraded.", c.FormatLevel)
	m.gauge("raft_clock_ahead_seconds", "How far this node's clock was ahead when the cluster ignored it, or 0.", c.ClockRefused)
	if c.CertificateExpiry != 0 {
		m.gauge("raft_tls_certificate_expiry_timestamp_seconds", "Unix time when the Raft certificate of this node, its chain or its CA expires.", c.CertificateExpiry)
	}

	m.gauge("raft_last_index", "Last entry in the log of this node.", c.LastIndex)
	m.gauge("raft_commit_index", "Last entry that a majority has, as far as this node knows.", c.CommitIndex, shardLabel...)
	m.gauge("raft_applied_index", "Last entry in the state of this node.", c.AppliedIndex, shardLabel...)
	m.gauge("raft_log_bytes", "Size of the log.", c.LogBytes)
	m.gauge("raft_log_slowest_write_seconds", "Slowest write to the log since the start.", c.LogSlowest)

	m.gauge("raft_snapshot_index", "Last entry in the newest snapshot.", c.SnapshotIndex)
	m.gauge("raft_snapshot_bytes", "Size of the newest snapshot.", c.SnapshotBytes)
	if !c.SnapshotTime.IsZero() {
		m.gauge("raft_snapshot_age_seconds", "Age of the newest snapshot.", max(0, time.Since(c.SnapshotTime)))
	}
	m.counter("raft_snapshots_total", "Snapshots that this node has made.", c.SnapshotsTaken)
	m.gauge("raft_snapshots_failing", "Snapshots that failed since the last success.", c.SnapshotsFailing)

	m.counter("raft_batches_total", "Batches of commands that this node ran as the leader.", c.Batches)
	m.counter("raft_decisions_total", "Commands that this node ran as the leader.", c.Commands)
	m.counter("raft_entries_total", "Log entries that this node wrote as the leader.", c.Entries)
	m.counter("raft_entry_bytes_total", "Bytes of the log entries that this node wrote as the leader.", c.EntryBytes)
	m.counter("raft_confirmations_total", "How often the leader checked that it still leads, for batches that wrote nothing.", c.Confirmed)
	m.counter("raft_stale_denials_total", "Denials that this node, as the leader, decided from its applied state without a quorum. See --stale-denials.", c.StaleDenials)
	m.counter("raft_fenced_entries_total", "Entries of a former leader that the term fence dropped.", c.Fenced)
	m.gauge("raft_waiting_batches", "Batches that wait to be run or forwarded.", c.Waiting)

	m.counter("raft_forwarded_batches_total", "Batches that this node sent to the leader.", c.Forwarded)
	m.counter("raft_forwards_lost_total", "Batches that this node sent to the leader without getting a response.", c.ForwardsLost)
	m.counter("raft_relayed_batches_total", "Batches that this node received from others as the leader.", c.Relayed)
	m.counter("raft_not_applied_batches_total", "Batches that were certainly not applied. They got CLUSTERDOWN, or a failure mode decided them.", c.NotApplied)
	m.counter("raft_indeterminate_batches_total", "Batches that may have been applied. Their replies were INDETERMINATE.", c.Indeterminate)
}
