package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/failover"
	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

const (
	surveyAttempts = 3
	surveyPause    = 100 * time.Millisecond
)

var errNoOthers = refuse("this server is no node of a cluster, so it has no quorum to lose")

func errHasLeader(id string) error {
	return refuse("the cluster has a leader, %s, so it needs no recovery: replace a lost node by starting it with an empty data directory", identity.NodeName(id))
}

// recovery decides whether a node may cut its cluster down. It needs no running Raft.
type recovery struct {
	id, cluster string
	config      raft.Configuration // the newest that the node has; empty if it has no data
	addrs       []string           // where other nodes may be, besides the addresses in config
	calls       Calls
	log         LogStore
	snapshots   raft.SnapshotStore
	now         func() time.Time
}

// position is the end of a log.
type position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// compare orders logs as Raft does for a vote.
func (p position) compare(o position) int {
	return cmp.Or(cmp.Compare(p.Term, o.Term), cmp.Compare(p.Index, o.Index))
}

// responder is another node that answers.
type responder struct {
	peer.Info
	log position // zero while it starts
}

// request returns the plan as text, and stores it for the next start if it is confirmed.
func (r *recovery) request(ctx context.Context, keep []string, confirmed bool) ([]string, error) {
	request, lines, err := r.plan(ctx, keep)
	if err == nil && confirmed {
		err = request.store(r.log)
	}
	if err != nil {
		return nil, err
	}
	return lines, nil
}

// plan asks the other nodes, and returns the request that keeps the named ones, with a line for each member.
func (r *recovery) plan(ctx context.Context, keep []string) (*recoveryRequest, []string, error) {
	others, unclear := r.survey(ctx)
	if err := cmp.Or(r.checkMember(others), r.checkQuorumLost(others), unclear); err != nil {
		return nil, nil, err
	}
	request, err := r.keeping(keep)
	if err != nil {
		return nil, nil, err
	}
	if err := r.checkSurvivors(request, others, len(keep) > 0); err != nil {
		return nil, nil, err
	}
	var lines []string
	for _, s := range r.config.Servers {
		verb := "drop"
		if request.keeps(string(s.ID)) {
			verb = "keep"
		}
		lines = append(lines, fmt.Sprintf("%s %s at %s: %s", verb, identity.NodeName(string(s.ID)), peer.TrimID(string(s.Address)), r.describe(string(s.ID), request, others)))
	}
	slices.Sort(lines)
	return request, lines, nil
}

// survey returns the nodes that answer. unclear is not nil if a node runs but cannot be contacted: it may have a quorum.
func (r *recovery) survey(ctx context.Context) (others []responder, unclear error) {
	if r.calls == nil {
		return nil, errNoOthers
	}
	addrs := slices.Clone(r.addrs)
	for _, s := range r.config.Servers {
		if string(s.ID) != r.id {
			addrs = append(addrs, peer.TrimID(string(s.Address)))
		}
	}
	addrs = peer.SortedSet(addrs)
	ctx, cancel := context.WithTimeout(ctx, peer.ProbeTimeout)
	defer cancel()
	all, errs := make([]responder, len(addrs)), make([]error, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() { all[i], errs[i] = r.probe(ctx, addr) })
	}
	wg.Wait()
	for i, n := range all {
		switch {
		case rejectsHandshake(errs[i]):
			unclear = refuse("a node runs at %s, but cannot be contacted: correct --raft-tls-cert, --raft-tls-key and --raft-tls-ca, or stop that node: %v", addrs[i], errs[i])
		case n.ID != "" && n.ID != r.id && !slices.ContainsFunc(others, func(o responder) bool { return o.ID == n.ID }):
			others = append(others, n)
		}
	}
	return others, unclear
}

// probe asks the node at an address who it is and where its log ends. It tries several times, because a node closes its
// connections when it begins to take part in Raft, and a link that has failed is not dialed again at once.
func (r *recovery) probe(ctx context.Context, addr string) (n responder, err error) {
	for attempt := 1; ; attempt++ {
		var b failover.Ballot // an empty ballot commits nobody, and the response has the end of the log
		if err = rpc.CallJSON(ctx, r.calls, addr, "", rpc.KindProbe, nil, &n.Info); err == nil {
			err = rpc.CallJSON(ctx, r.calls, addr, "", rpc.KindPoll, failover.Ballot{}, &b)
		}
		n.log = (position{b.LastTerm, b.LastIndex})
		if err == nil || attempt == surveyAttempts {
			return n, err
		}
		select {
		case <-ctx.Done():
			return n, err
		case <-time.After(surveyPause):
		}
	}
}

// rejectsHandshake reports whether a call has failed although there is a node at the address.
func rejectsHandshake(err error) bool {
	alert, _ := errors.AsType[*net.OpError](err)
	return (alert != nil && alert.Op == "remote error") || errors.As(err, new(*port.RefusedError)) ||
		errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(tls.RecordHeaderError))
}

// suffrage reports whether a node is in the configuration, and whether it votes.
func (r *recovery) suffrage(id string) (member, voter bool) {
	i := slices.IndexFunc(r.config.Servers, func(s raft.Server) bool { return string(s.ID) == id })
	return i >= 0, i >= 0 && r.config.Servers[i].Suffrage == raft.Voter
}

// checkMember refuses a node that is empty or was removed, and names the member with the longest log.
func (r *recovery) checkMember(others []responder) error {
	removed, err := identity.ReadMark(r.log, identity.KeyRemoved)
	if member, _ := r.suffrage(r.id); err != nil || (member && removed == "") {
		return err
	}
	why := "this node is no member of the cluster"
	if len(r.config.Servers) == 0 {
		why = "this node has no data"
	}
	members := slices.DeleteFunc(slices.Clone(others), func(n responder) bool { return !n.HasMember(n.ID) })
	if len(members) == 0 {
		return refuse("%s, and no member responds: run stint recover on one that has its data, or restore a backup", why)
	}
	if i := slices.IndexFunc(members, func(n responder) bool { return n.Leader != "" }); i >= 0 {
		return errHasLeader(members[i].Leader)
	}
	best := slices.MaxFunc(members, func(a, b responder) int { return a.log.compare(b.log) })
	return refuse("%s: run stint recover on %s at %s, which has the data", why, best.Node, best.Addr)
}

// checkQuorumLost refuses while the cluster has a leader or can elect one. This node counts, even if it is stopped,
// unless it has diverged and so cannot start.
func (r *recovery) checkQuorumLost(others []responder) error {
	diverged, err := identity.ReadMark(r.log, identity.KeyDiverged)
	if err != nil {
		return err
	}
	var present []string
	if _, voter := r.suffrage(r.id); voter && diverged == "" {
		present = append(present, identity.NodeName(r.id))
	}
	for _, n := range others {
		if n.Cluster != r.cluster {
			continue
		}
		if n.Leader != "" {
			return errHasLeader(n.Leader)
		}
		if _, voter := r.suffrage(n.ID); voter {
			present = append(present, n.Node)
		}
	}
	if all := len(peer.Voters(r.config)); 2*len(present) > all {
		return refuse("a quorum has its data, %d of %d voters (%s), so the cluster needs no recovery: they elect a leader when they run and reach each other",
			len(present), all, strings.Join(peer.SortedSet(present), ", "))
	}
	return nil
}

// keeping returns the request that keeps the named members; without names, this node.
func (r *recovery) keeping(keep []string) (*recoveryRequest, error) {
	self := identity.NodeName(r.id)
	if len(keep) == 0 {
		keep = []string{self}
	}
	request := &recoveryRequest{At: r.now().UTC()}
	var ids []string
	for _, name := range peer.SortedSet(keep) {
		i := slices.IndexFunc(r.config.Servers, func(s raft.Server) bool { return identity.NodeName(string(s.ID)) == name })
		if i < 0 {
			return nil, refuse("the cluster has no node %.80q: name the survivors by their --node-id", name)
		}
		s := r.config.Servers[i]
		request.Keep, ids = append(request.Keep, survivor{string(s.ID), string(s.Address)}), append(ids, string(s.ID))
	}
	if !request.keeps(r.id) {
		return nil, refuse("this node, %s, is not among those to keep: name it too, or run the command on those", self)
	}
	request.Cluster = recoveredID(r.cluster, []byte(strings.Join(ids, "\n"))) // survivors may know different addresses
	var err error
	request.Log, err = storedPosition(r.log, r.snapshots)
	return request, err
}

func (q *recoveryRequest) keeps(id string) bool {
	return slices.ContainsFunc(q.Keep, func(p survivor) bool { return p.ID == id })
}

// checkSurvivors refuses to start a second cluster, to keep a node that has lost its data, and to drop one that answers
// with its data, unless the operator has named the survivors and its log is no longer than this node's.
func (r *recovery) checkSurvivors(request *recoveryRequest, others []responder, named bool) error {
	var dropped []responder
	var survivors []string
	for _, p := range request.Keep {
		survivors = append(survivors, identity.NodeName(p.ID))
	}
	for _, n := range others {
		member, _ := r.suffrage(n.ID)
		namesake := slices.ContainsFunc(r.config.Servers, func(s raft.Server) bool { return identity.NodeName(string(s.ID)) == n.Node })
		switch {
		case namesake && n.Cluster != "" && n.Cluster != r.cluster && n.Cluster != request.Cluster:
			return refuse("%s is in another cluster, as after a recovery with other survivors: if this node was dropped, stint status on it says how to back it up and rejoin; otherwise name the same survivors, or stop %[1]s", n.Node)
		case !member && slices.ContainsFunc(request.Keep, func(p survivor) bool { return identity.NodeName(p.ID) == n.Node }):
			return refuse("%s has lost its data, so it cannot be kept: leave it out, and it joins afterwards", n.Node)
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
		return refuse("%s at %s responds, and has a longer log than this node: run stint recover there, or keep it too by running stint recover %s on each of these nodes", best.Node, best.Addr, all)
	case !named:
		return refuse("%s at %s responds, and has its data too: keep it by running stint recover %s on each of these nodes, or drop it with stint recover %s", best.Node, best.Addr, all, identity.NodeName(r.id))
	}
	return nil
}

// describe says what is known of a member.
func (r *recovery) describe(id string, request *recoveryRequest, others []responder) string {
	i := slices.IndexFunc(others, func(n responder) bool { return n.ID == id })
	switch {
	case id == r.id:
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

// newestSnapshot is zero if there is none.
func newestSnapshot(snapshots raft.SnapshotStore) (raft.SnapshotMeta, error) {
	list, err := snapshots.List()
	if err != nil || len(list) == 0 {
		return raft.SnapshotMeta{}, err
	}
	return *list[0], nil
}

// storedPosition returns the end of the log on disk.
func storedPosition(log raft.LogStore, snapshots raft.SnapshotStore) (position, error) {
	snapshot, err1 := newestSnapshot(snapshots)
	last, err2 := log.LastIndex()
	if err := errors.Join(err1, err2); err != nil || last <= snapshot.Index {
		return position{snapshot.Term, snapshot.Index}, err
	}
	var e raft.Log
	err := log.GetLog(last, &e)
	return position{e.Term, e.Index}, err
}

// storedConfiguration returns the members with which Raft would start.
func storedConfiguration(log raft.LogStore, snapshots raft.SnapshotStore) (raft.Configuration, error) {
	snapshot, err1 := newestSnapshot(snapshots)
	last, err2 := log.LastIndex()
	err := errors.Join(err1, err2)
	for i := last; i > snapshot.Index && err == nil; i-- {
		var e raft.Log
		if err = log.GetLog(i, &e); err == nil && e.Type == raft.LogConfiguration {
			return raft.DecodeConfiguration(e.Data), nil
		}
	}
	if err != nil {
		return raft.Configuration{}, fmt.Errorf("read the members from the log of Raft: %w", err)
	}
	return snapshot.Configuration, nil
}
