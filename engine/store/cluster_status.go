package store

import (
	"errors"
	"time"
)

// ClusterStatus describes a node that has a Raft log, and its cluster as that node
// sees it. INFO, RAFT and the metrics are made from it.
type ClusterStatus struct {
	NodeID    string // the name that its operator gave the node
	ServerID  string // its ID in Raft: the name and a random part
	ClusterID string
	State     string // leader, follower, candidate, joining or stopped

	Serving bool   // decisions can be made through this node
	Why     string // why it is not serving

	Excluded Exclusion // if it is not empty, Why has the cure

	// QuorumStopped: no leader can be elected, because too many other nodes are certainly not running.
	QuorumStopped bool
	// MembersDeclared is how many nodes this node's members file lists; 0: it has none.
	MembersDeclared int
	// MembersDrift says how the members have differed from this node's members file for minutes; empty: they have not.
	MembersDrift string
	// SecondLimiter describes the nodes with another state that this node lists, or that list it; empty: there are none.
	SecondLimiter string

	Term, LastIndex, CommitIndex, AppliedIndex uint64

	StaleDenialsEnabled bool // this node has the option, whether it leads or not

	LogStore   string // "bolt" or "wal"
	LogBytes   int64
	LogSlowest time.Duration // longest write of the log since the start

	SnapshotIndex    uint64
	SnapshotBytes    int64
	SnapshotTime     time.Time // zero: no snapshot was taken or received since the start
	SnapshotsTaken   uint64
	SnapshotsFailing uint64 // failures since the last success

	FormatLevel  int           // of the log and the snapshots that the cluster writes
	LatestTime   int64         // latest time in the log that was applied here, unix ns
	ClockRefused time.Duration // how far this node's wall clock was ahead when the cluster ignored it; 0: it was not

	CertificateExpiry int64 // of the Raft certificate, its chain or its CA, whichever is first; Unix seconds; 0: no TLS

	Voters int // in the last committed configuration
	// LikelyVoters are those of the newest configuration in the log, or without one the nodes to join. Unlike Voters,
	// they are known on a node that has started without a quorum.
	LikelyVoters int
	Nodes        []ClusterNode
	Leader       *ClusterNode // nil: no leader is known
	Waiting      int          // batches that wait to be run or forwarded

	ClusterCounts
}

// Exclusion is why a running node is no part of its deployment. Unlike a node without a quorum, it knows that others
// decide without it, so it fails every probe and no failure mode allows a request. The zero value is none.
type Exclusion string

// The exclusions.
const (
	ExcludedRemoved Exclusion = "removed" // it is no longer a member of its Raft group
	ExcludedWiped   Exclusion = "wiped"   // it is where other shards expect one, and lacks that shard's state
	ExcludedRestore Exclusion = "restore" // it waits for the backup that its cluster is to begin with

	ExcludedOutvoted Exclusion = "outvoted" // another cluster has the majority of the nodes that it lists
)

// Why a node refuses a backup.
var (
	ErrNotAwaited   = errors.New("no backup is awaited")           // the deployment has its state
	ErrRestoreLater = errors.New("the backup cannot be taken yet") // the same request may succeed later
)

// ClusterCounts are the counts of a node since its start.
type ClusterCounts struct {
	Batches    uint64 // run here as the leader
	Commands   uint64 // in those batches
	Entries    uint64 // committed by this node as the leader
	EntryBytes uint64
	Confirmed  uint64 // how often the leadership was confirmed for batches that wrote nothing
	Fenced     uint64 // entries of former leaders that were ignored

	Forwarded    uint64 // batches sent to the leader
	ForwardsLost uint64 // of those, batches without an answer
	Relayed      uint64 // batches that other nodes forwarded to this one

	NotApplied    uint64 // batches that were certainly not applied
	Indeterminate uint64 // batches whose outcome is unknown

	StaleDenials uint64 // of Commands, the denials that were answered from the applied state, without a quorum
}

// ClusterNode is one member of a cluster.
type ClusterNode struct {
	NodeID, ServerID string
	Addr             string   // of its Raft port
	Clients          []string // addresses at which it serves clients, if it has reported them
	ClusterAddr      string   // where it serves Redis Cluster clients, like Clients; empty: nowhere, or not known
	Voter            bool
	Held             bool // it gets no vote until an operator promotes it
	Leader           bool

	Contact time.Duration // since it last answered the leader; below 0: not known here, and neither are Alive and Behind
	Alive   bool
	Behind  uint64 // entries that it does not have yet
	// CatchingUp: it is alive, but lacks committed entries, so it does not help a quorum yet.
	CatchingUp bool

	FormatLevel int // the newest one that it can read
	Version     string

	CertificateExpiry int64 // as in ClusterStatus, when it last reported; 0: no TLS, or not known
}

// RoleJoining is the role of a node that gets its vote once it has caught up.
const RoleJoining = "joining"

// Role is leader, voter, non-voter or joining.
func (n *ClusterNode) Role() string {
	switch {
	case n.Leader:
		return "leader"
	case n.Voter:
		return "voter"
	case n.Held:
		return "non-voter"
	}
	return RoleJoining
}

// Ready reports whether operators can rely on this node, and if not, why. A node without its vote, or one
// that is behind, is not ready: if another node stopped now, there might be no majority.
func (s *ClusterStatus) Ready() (ok bool, why string) {
	if !s.Serving {
		return false, s.Why
	}
	for _, n := range s.Nodes {
		if n.ServerID == s.ServerID && n.Role() == RoleJoining {
			return false, "this node copies the state and has no vote yet: wait for it before you stop or replace another one"
		}
		if n.ServerID == s.ServerID && n.CatchingUp {
			return false, "this node is catching up with the leader: wait for it before you stop or replace another one"
		}
	}
	return true, ""
}
