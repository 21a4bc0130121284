// Package discovery lets Redis Sentinel and Redis Cluster clients find the leaders. For Redis Cluster, see
// cluster.go. Every node acts as a sentinel on its ordinary port: it reports the leader as master, the other nodes
// as sentinels, and no replicas.
//
// If a node knows no leader address that the client can reach, it reports itself as master. This is safe, as is a
// stale reply, because followers forward requests. A node without a leader reports a stand-in master: see
// standin.go. An excluded node reports no master, so that clients ask the next sentinel.
package discovery

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// DefaultName is the master name in Redis's sample configuration.
const DefaultName = "mymaster"

var validName = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)

// CheckName validates a master name against the characters that Redis documents. A space would break clients'
// parsing of events.
func CheckName(name string) error {
	if len(name) > 128 || !validName.MatchString(name) {
		return fmt.Errorf("%q is not a master name: want 1 to 128 letters, digits, dots, - or _", name)
	}
	return nil
}

// Sentinel emulates Redis Sentinel on one node. Set its fields before the first connection; then any goroutine may
// use it.
type Sentinel struct {
	Name  string // the master name that clients ask for
	RunID string // identifies a node without Raft

	Addrs     []string   // as in --addr
	Advertise []string   // as in --client-advertise; replaces Addrs in replies
	Listeners []net.Addr // the bound addresses for Addrs

	Status   func() store.ClusterStatus // nil: there is no Raft
	Excluded func() string              // returns why this node is excluded from its deployment, or ""; may be nil
	Log      *slog.Logger               // nil: nothing is logged

	// Dial connects to the client port of another node. Watch needs it.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	// mu guards the fields below. statusForReply and recordCurrentLeader hold it while they call Status, so that
	// a reply with a stale master is always followed by an event.
	mu              sync.Mutex
	announced       *store.ClusterNode // the leader last announced to subscribers; nil if none yet
	standIn         *store.ClusterNode // the node reported as master while there is no leader; may be nil
	reportedStandIn *store.ClusterNode // the last stand-in master given to a client since the last announcement, unless it was the announced leader
	warned          time.Time          // when a wrong master name was last logged
}

// status describes the cluster. A node without Raft leads a cluster of one.
func (s *Sentinel) status() store.ClusterStatus {
	if s.Status != nil {
		status := s.Status()
		if reason := s.exclusionReason(); reason != "" {
			status.Leader, status.Serving, status.Why = nil, false, reason
		}
		return status
	}
	nodes := []store.ClusterNode{{ServerID: s.RunID, Voter: true, Leader: true, Alive: true}}
	return store.ClusterStatus{ServerID: s.RunID, Serving: true, Voters: 1, Nodes: nodes, Leader: &nodes[0]}
}

func (s *Sentinel) exclusionReason() string {
	if s.Excluded == nil {
		return ""
	}
	return s.Excluded()
}

// statusForReply returns the status for a reply that tells a Sentinel client its master. Leader may be a stand-in,
// or nil. A stand-in is recorded, so that clients get an event when there is a leader again.
func (s *Sentinel) statusForReply() store.ClusterStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := s.status()
	if status.Leader != nil {
		return status
	}
	status.Leader = s.standInMaster(&status)
	if n := status.Leader; n != nil && (s.announced == nil || n.ServerID != s.announced.ServerID) {
		s.reportedStandIn = n
	}
	return status
}

// statusWithStandIn is like statusForReply, but does not record the stand-in. It is for clients that receive no
// events.
func (s *Sentinel) statusWithStandIn() store.ClusterStatus {
	status := s.status()
	if status.Leader == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		status.Leader = s.standInMaster(&status)
	}
	return status
}

// standInMaster returns the node to report as master while there is no leader, or nil. s.mu must be held.
func (s *Sentinel) standInMaster(status *store.ClusterStatus) *store.ClusterNode {
	if s.exclusionReason() != "" {
		return nil
	}
	if status.LikelyVoters <= 1 && len(status.Nodes) <= 1 {
		return localNode(status) // a single node that is starting
	}
	return s.standIn
}

// localNode returns the node that produced status.
func localNode(status *store.ClusterStatus) *store.ClusterNode {
	for i, n := range status.Nodes {
		if n.ServerID == status.ServerID {
			return &status.Nodes[i]
		}
	}
	return &store.ClusterNode{ServerID: status.ServerID}
}

// runID derives a Sentinel run ID (40 hexadecimal digits) from a server ID. Every node computes the same result.
func runID(serverID string) string {
	sum := sha256.Sum256([]byte(serverID))
	return hex.EncodeToString(sum[:20])
}
