package failover

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// Host is the node that a Detector runs on. Its methods are safe for concurrent use.
type Host interface {
	// CanVote reports whether Raft has started and the node is working: it is not stopping, resigning or failed,
	// and its disk is not hung.
	CanVote() bool
	// Raft returns the node's Raft instance. It is called only after CanVote has returned true, or Run has begun.
	Raft() Raft
	// NewestTerm returns the current term, including one that is still being written to disk. Raft reports a term
	// only after the write.
	NewestTerm() uint64
	// IsStoringVote reports whether a term or a vote is being written to disk.
	IsStoringVote() bool
	// StartElection makes this node a candidate, without a pre-vote.
	StartElection() error

	// Leader returns the node that batches are forwarded to. id is empty if this node is the leader, or no leader
	// is known.
	Leader() (id, addr string)
	// LastReportReply returns when the current leader last replied to this node's periodic report.
	LastReportReply() (at time.Time, ok bool)

	// AddressOf returns the current address of a member, which may be newer than the configuration.
	AddressOf(raft.Server) string
	// Calls returns the pooled connections to other nodes.
	Calls() rpc.Caller
	// Probe sends rpc.KindProbe on a new connection. The error wraps port.ErrDown if the failure shows that the
	// node is down, which a timeout does not.
	Probe(ctx context.Context, addr, id string) ([]byte, error)
}

// Raft is the part of *raft.Raft that a Detector reads.
type Raft interface {
	State() raft.RaftState
	CurrentTerm() uint64
	LeaderWithID() (raft.ServerAddress, raft.ServerID)
	LastContact() time.Time
	GetConfiguration() raft.ConfigurationFuture
	Stats() map[string]string
}

// Config has the settings of a Detector. All fields are required.
type Config struct {
	ID              raft.ServerID // this node's Raft ID
	ElectionTimeout time.Duration
	ReportInterval  time.Duration // how often this node reports to the leader
	Logger          *slog.Logger
}
