package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// requestTTL is how long a stored recovery request stays valid. The kubelet can delay a restart by up to 5 minutes.
const requestTTL = 15 * time.Minute

// ErrNoCluster is returned for an attempt to recover a single server.
var ErrNoCluster = rpc.Errorf("this server is not part of a cluster, so quorum recovery does not apply")

// HasLeaderError returns the error for an attempt to recover a cluster that still has a leader, whose Raft ID is
// id.
func HasLeaderError(id string) error {
	return rpc.Errorf("the cluster has a leader, %s, so it needs no recovery: replace a lost node by starting it with an empty data directory", identity.NodeName(id))
}

// Log is Raft's log and stable store.
type Log interface {
	raft.LogStore
	raft.StableStore
}

// Planner checks whether a node can safely shrink its cluster to the surviving nodes. It accesses the node only
// through these fields.
type Planner struct {
	ID        string             // this node's Raft ID
	Cluster   string             // the cluster's current ID
	Members   raft.Configuration // the node's latest Raft configuration; empty if it has no data
	Addrs     []string           // addresses to probe in addition to those in Members
	Calls     rpc.Caller         // RPC client, which must be able to reach other clusters; nil if the node has no Raft port
	Log       Log
	Snapshots raft.SnapshotStore
	Now       func() time.Time
}

// Plan checks a recovery that keeps the nodes named in keep, or only this node if keep is empty. It returns one
// line of description per member. If confirmed is true, it also stores the request for the next start.
func (p *Planner) Plan(ctx context.Context, keep []string, confirmed bool) ([]string, error) {
	request, lines, err := p.makePlan(ctx, keep)
	if err == nil && confirmed {
		err = request.Store(p.Log)
	}
	if err != nil {
		return nil, err
	}
	return lines, nil
}

// Recheck returns an error if a stored request has expired or is no longer safe. It reloads p.Members from the log.
func (p *Planner) Recheck(ctx context.Context, request *Request) (err error) {
	if p.Now().Sub(request.At).Abs() > requestTTL {
		return fmt.Errorf("the request has expired: it was made at %s, and is valid for %v", request.At.Format(time.RFC3339), requestTTL)
	}
	p.Members, err = StoredConfiguration(p.Log, p.Snapshots)
	if err != nil {
		return err
	}
	var keep []string
	for _, kept := range request.Keep {
		keep = append(keep, identity.NodeName(kept.ID))
	}
	now, _, err := p.makePlan(ctx, keep)
	if err == nil && (now.Log.compare(request.Log) > 0 || now.Cluster != request.Cluster) {
		return errors.New("the cluster has had a leader since the request was made")
	}
	return err
}

// makePlan probes the other nodes and runs the safety checks. It returns the recovery request, and one line of
// description per member.
func (p *Planner) makePlan(ctx context.Context, keep []string) (*Request, []string, error) {
	others, unclear := p.surveyNodes(ctx)
	if err := cmp.Or(p.checkSelfIsMember(others), p.checkQuorumLost(others), unclear); err != nil {
		return nil, nil, err
	}
	request, err := p.newRequest(keep)
	if err != nil {
		return nil, nil, err
	}
	if err := p.checkSurvivors(request, others, len(keep) > 0); err != nil {
		return nil, nil, err
	}
	var lines []string
	for _, s := range p.Members.Servers {
		verb := "drop"
		if request.keepsNode(string(s.ID)) {
			verb = "keep"
		}
		lines = append(lines, fmt.Sprintf("%s %s at %s: %s", verb, identity.NodeName(string(s.ID)), peer.TrimID(string(s.Address)), p.describeMember(string(s.ID), request, others)))
	}
	slices.Sort(lines)
	return request, lines, nil
}

// newRequest builds a request that keeps the named members, or only this node if keep is empty.
func (p *Planner) newRequest(keep []string) (*Request, error) {
	self := identity.NodeName(p.ID)
	if len(keep) == 0 {
		keep = []string{self}
	}
	request := &Request{At: p.Now().UTC()}
	var ids []string
	for _, name := range peer.SortedSet(keep) {
		i := slices.IndexFunc(p.Members.Servers, func(s raft.Server) bool { return identity.NodeName(string(s.ID)) == name })
		if i < 0 {
			return nil, rpc.Errorf("the cluster has no node %.80q: name the survivors by their --node-id", name)
		}
		s := p.Members.Servers[i]
		request.Keep = append(request.Keep, Survivor{string(s.ID), string(s.Address)})
		ids = append(ids, string(s.ID))
	}
	if !request.keepsNode(p.ID) {
		return nil, rpc.Errorf("this node, %s, is not among the nodes to keep: add it to the list, or run the command on the listed nodes", self)
	}
	request.Cluster = NextClusterID(p.Cluster, []byte(strings.Join(ids, "\n"))) // hash only the IDs, because survivors may disagree on addresses
	var err error
	request.Log, err = lastLogPosition(p.Log, p.Snapshots)
	return request, err
}

// describeMember returns a member's status for its line in the plan.
func (p *Planner) describeMember(id string, request *Request, others []responder) string {
	i := slices.IndexFunc(others, func(n responder) bool { return n.ID == id })
	switch {
	case id == p.ID:
		return fmt.Sprintf("this node, whose log ends with entry %d", request.Log.Index)
	case i >= 0 && others[i].Cluster == request.Cluster:
		return "it has recovered already"
	case i >= 0:
		return fmt.Sprintf("it responds, and its log ends with entry %d", others[i].log.Index)
	case slices.ContainsFunc(others, func(n responder) bool { return n.Node == identity.NodeName(id) }):
		return "it has lost its data"
	}
	return "it does not respond"
}
