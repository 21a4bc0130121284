// Package discovery lets Redis Sentinel and Redis Cluster clients find the leaders; cluster.go is about the latter.
// Every node is a sentinel on its ordinary port: it names the leader as master, the other nodes as sentinels, and no
// replicas.
//
// A node that knows no address at which the client can reach the leader names itself. That is safe, as is a stale
// reply, because followers forward. A node without a leader names a stand-in: see standin.go. An excluded node
// names nobody, so that clients ask the next sentinel.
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

// CheckName accepts the characters that Redis documents for a master name. Clients split events at spaces.
func CheckName(name string) error {
	if len(name) > 128 || !validName.MatchString(name) {
		return fmt.Errorf("%q is not a master name: want 1 to 128 letters, digits, dots, - or _", name)
	}
	return nil
}

// Sentinel is one node's sentinel. Set its fields before the first connection; then any goroutine may use it.
type Sentinel struct {
	Name  string // of the master
	RunID string // identifies a node without Raft

	Addrs     []string   // as in --addr
	Advertise []string   // as in --client-advertise; replaces Addrs in replies
	Listeners []net.Addr // what Addrs were bound to

	Status   func() store.ClusterStatus // nil: there is no Raft
	Excluded func() string              // as in ask.Asker
	Log      *slog.Logger               // nil: nothing is logged

	// Dial connects to the client port of another node. Watch needs it.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	mu              sync.Mutex         // held while Status is read, so that an event follows every outdated reply
	announced       *store.ClusterNode // the leader that subscribers know of; nil: none yet
	standIn         *store.ClusterNode // the master while there is no leader; nil: none
	reportedStandIn *store.ClusterNode // the last stand-in in a reply since the announcement, other than that leader
	warned          time.Time          // of a wrong name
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

// statusForReply is status for a reply by which a client chooses its master. Its Leader may be a stand-in, or nil.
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

// statusWithStandIn is statusForReply for clients that get no events.
func (s *Sentinel) statusWithStandIn() store.ClusterStatus {
	status := s.status()
	if status.Leader == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		status.Leader = s.standInMaster(&status)
	}
	return status
}

// standInMaster returns the master while there is no leader, or nil. The caller holds mu.
func (s *Sentinel) standInMaster(status *store.ClusterStatus) *store.ClusterNode {
	if s.exclusionReason() != "" {
		return nil
	}
	if status.LikelyVoters <= 1 && len(status.Nodes) <= 1 {
		return localNode(status) // a single node that is starting
	}
	return s.standIn
}

// localNode returns the node whose status it is.
func localNode(status *store.ClusterStatus) *store.ClusterNode {
	for i, n := range status.Nodes {
		if n.ServerID == status.ServerID {
			return &status.Nodes[i]
		}
	}
	return &store.ClusterNode{ServerID: status.ServerID}
}

// runID is a node's ID in Sentinel's form, 40 hexadecimal digits. All nodes compute the same.
func runID(serverID string) string {
	sum := sha256.Sum256([]byte(serverID))
	return hex.EncodeToString(sum[:20])
}
