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

// requestHolds is how long a request waits for a start. The kubelet delays a restart by up to 5 minutes.
const requestHolds = 15 * time.Minute

// ErrNoCluster rejects the recovery of a single server.
var ErrNoCluster = rpc.Errorf("this server is no node of a cluster, so it has no quorum to lose")

// HasLeaderError rejects the recovery of a cluster that the node with this ID leads.
func HasLeaderError(id string) error {
	return rpc.Errorf("the cluster has a leader, %s, so it needs no recovery: replace a lost node by starting it with an empty data directory", identity.NodeName(id))
}

// Log is Raft's log and stable store.
type Log interface {
	raft.LogStore
	raft.StableStore
}

// Planner decides whether a node may cut its cluster down. The fields are all that it knows of the node.
type Planner struct {
	ID        string             // of the node, in Raft
	Cluster   string             // the cluster's current ID
	Members   raft.Configuration // the newest that the node has; empty if it has no data
	Addrs     []string           // where other nodes may be, besides the addresses in Members
	Calls     rpc.Caller         // must also reach other clusters; nil: the node has no Raft port
	Log       Log
	Snapshots raft.SnapshotStore
	Now       func() time.Time
}

// Plan checks a recovery that keeps the named nodes, or without names this node, and returns a line for each member.
// If confirmed is true, it also stores the request for the next start.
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

// Recheck returns why a request must not be carried out any more. It reads Members from the log.
func (p *Planner) Recheck(ctx context.Context, request *Request) (err error) {
	if p.Now().Sub(request.At).Abs() > requestHolds {
		return fmt.Errorf("it was made at %s, and holds for %v", request.At.Format(time.RFC3339), requestHolds)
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
		return errors.New("the cluster has had a leader since")
	}
	return err
}

// makePlan asks the other nodes, and returns the request that keeps the named ones, with a line for each member.
func (p *Planner) makePlan(ctx context.Context, keep []string) (*Request, []string, error) {
	others, unclear := p.surveyNodes(ctx)
	if err := cmp.Or(p.checkMember(others), p.checkQuorumLost(others), unclear); err != nil {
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
		if request.keeps(string(s.ID)) {
			verb = "keep"
		}
		lines = append(lines, fmt.Sprintf("%s %s at %s: %s", verb, identity.NodeName(string(s.ID)), peer.TrimID(string(s.Address)), p.describeMember(string(s.ID), request, others)))
	}
	slices.Sort(lines)
	return request, lines, nil
}

// suffrage reports whether a node is in the configuration, and whether it votes.
func (p *Planner) suffrage(id string) (member, voter bool) {
	i := slices.IndexFunc(p.Members.Servers, func(s raft.Server) bool { return string(s.ID) == id })
	return i >= 0, i >= 0 && p.Members.Servers[i].Suffrage == raft.Voter
}

// checkMember refuses a node that is empty or was removed, and names the member with the longest log.
func (p *Planner) checkMember(others []responder) error {
	removed, err := identity.ReadMark(p.Log, identity.KeyRemoved)
	if member, _ := p.suffrage(p.ID); err != nil || (member && removed == "") {
		return err
	}
	why := "this node is no member of the cluster"
	if len(p.Members.Servers) == 0 {
		why = "this node has no data"
	}
	members := slices.DeleteFunc(slices.Clone(others), func(n responder) bool { return !n.HasMember(n.ID) })
	if len(members) == 0 {
		return rpc.Errorf("%s, and no member responds: run stint recover on one that has its data, or restore a backup", why)
	}
	if i := slices.IndexFunc(members, func(n responder) bool { return n.Leader != "" }); i >= 0 {
		return HasLeaderError(members[i].Leader)
	}
	best := slices.MaxFunc(members, func(a, b responder) int { return a.log.compare(b.log) })
	return rpc.Errorf("%s: run stint recover on %s at %s, which has the data", why, best.Node, best.Addr)
}

// checkQuorumLost refuses while the cluster has a leader or can elect one. This node counts, even if it is stopped,
// unless it has diverged and so cannot start.
func (p *Planner) checkQuorumLost(others []responder) error {
	diverged, err := identity.ReadMark(p.Log, identity.KeyDiverged)
	if err != nil {
		return err
	}
	var present []string
	if _, voter := p.suffrage(p.ID); voter && diverged == "" {
		present = append(present, identity.NodeName(p.ID))
	}
	for _, n := range others {
		if n.Cluster != p.Cluster {
			continue
		}
		if n.Leader != "" {
			return HasLeaderError(n.Leader)
		}
		if _, voter := p.suffrage(n.ID); voter {
			present = append(present, n.Node)
		}
	}
	if all := len(peer.Voters(p.Members)); 2*len(present) > all {
		return rpc.Errorf("a quorum has its data, %d of %d voters (%s), so the cluster needs no recovery: they elect a leader when they run and reach each other",
			len(present), all, strings.Join(peer.SortedSet(present), ", "))
	}
	return nil
}

// newRequest returns the request that keeps the named members; without names, this node.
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
	if !request.keeps(p.ID) {
		return nil, rpc.Errorf("this node, %s, is not among those to keep: name it too, or run the command on those", self)
	}
	request.Cluster = NextClusterID(p.Cluster, []byte(strings.Join(ids, "\n"))) // survivors may know different addresses
	var err error
	request.Log, err = storedPosition(p.Log, p.Snapshots)
	return request, err
}

// checkSurvivors refuses to start a second cluster, to keep a node that has lost its data, and to drop one that answers
// with its data, unless the operator has named the survivors and its log is no longer than this node's.
func (p *Planner) checkSurvivors(request *Request, others []responder, named bool) error {
	var dropped []responder
	var survivors []string
	for _, kept := range request.Keep {
		survivors = append(survivors, identity.NodeName(kept.ID))
	}
	for _, n := range others {
		member, _ := p.suffrage(n.ID)
		namesake := slices.ContainsFunc(p.Members.Servers, func(s raft.Server) bool { return identity.NodeName(string(s.ID)) == n.Node })
		switch {
		case namesake && n.Cluster != "" && n.Cluster != p.Cluster && n.Cluster != request.Cluster:
			return rpc.Errorf("%s is in another cluster, as after a recovery with other survivors: if this node was dropped, stint status on it says how to back it up and rejoin; otherwise name the same survivors, or stop %[1]s", n.Node)
		case !member && slices.ContainsFunc(request.Keep, func(kept Survivor) bool { return identity.NodeName(kept.ID) == n.Node }):
			return rpc.Errorf("%s has lost its data, so it cannot be kept: leave it out, and it joins afterwards", n.Node)
		case member && !request.keeps(n.ID):
			dropped = append(dropped, n)
		}
	}
	if len(dropped) == 0 {
		return nil
	}
	for _, n := range dropped {
		survivors = append(survivors, n.Node)
	}
	all := strings.Join(peer.SortedSet(survivors), " ")
	switch best := slices.MaxFunc(dropped, func(a, b responder) int { return a.log.compare(b.log) }); {
	case best.log.compare(request.Log) > 0:
		return rpc.Errorf("%s at %s responds, and has a longer log than this node: run stint recover there, or keep it too by running stint recover %s on each of these nodes", best.Node, best.Addr, all)
	case !named:
		return rpc.Errorf("%s at %s responds, and has its data too: keep it by running stint recover %s on each of these nodes, or drop it with stint recover %s", best.Node, best.Addr, all, identity.NodeName(p.ID))
	}
	return nil
}

// describeMember says what is known of a member.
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
