package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/engine/grid"
)

const (
	// driftAfter is how long the membership may differ from the members file before a warning. An updated file
	// reaches the nodes at different times, and a kubelet takes up to 90 s.
	driftAfter = 5 * time.Minute
	// reclaimVoteAfter is how long a demoted node that is listed in its members file waits before asking to be
	// promoted. Resize may have just demoted the node in order to stop it.
	reclaimVoteAfter = 30 * time.Second
)

// reconciler makes the Raft membership match the members file. The leader removes members that the file omits.
// Listed nodes must ask to join by themselves, so the file cannot make a voter of a node that is not running.
type reconciler struct {
	g     *Group
	drift atomic.Pointer[string] // describes a mismatch that has lasted for driftAfter; nil if none

	// The following fields are used only by the run goroutine.
	reclaimingSince time.Time // start of the reclaimVoteAfter wait; zero once this node is known not to be demoted
	lastMatched     time.Time // when the membership last matched the members file
	waitReason      string    // the last logged reason for postponing a removal
}

// run is the reconciler's goroutine, for as long as Raft runs.
func (r *reconciler) run() {
	r.reclaimingSince, r.lastMatched = time.Now(), time.Now()
	for {
		select {
		case <-r.g.ctx.Done():
			return
		case <-time.After(grid.Until(time.Now(), reportInterval)):
		}
		if list := r.g.cfg.Port.declaredMembers(); list != nil {
			ctx, cancel := context.WithTimeout(r.g.ctx, adminTimeout)
			r.reconcile(ctx, list)
			cancel()
		}
	}
}

// reconcile moves the membership at most one step towards list. A failed step is retried on the next tick.
func (r *reconciler) reconcile(ctx context.Context, list []string) {
	g := r.g
	if slices.Contains(list, g.addr()) {
		r.reclaimMembership(ctx)
	} else {
		r.reclaimingSince = time.Now()
	}
	config := g.latestConfiguration()
	absent, surplus := diffMembers(list, config)
	r.recordDrift(config, absent, surplus)
	reason := ""
	if len(surplus) > 0 && g.leader().self {
		reason = r.removeSurplusMember(ctx, list, config, absent, surplus)
	}
	if reason != "" && reason != r.waitReason {
		g.log.Info("postponing the removal of a node that is not in the members file", "why", reason)
	}
	r.waitReason = reason
}

// diffMembers returns the listed addresses that no member has, and the members that are not listed.
func diffMembers(list []string, config raft.Configuration) (absent []string, surplus []raft.Server) {
	absent = slices.Clone(list)
	for _, s := range config.Servers {
		if i := slices.Index(absent, string(s.Address)); i >= 0 {
			absent = slices.Delete(absent, i, i+1)
		} else {
			surplus = append(surplus, s)
		}
	}
	return absent, surplus
}

// reclaimMembership asks to rejoin if this node was removed, or to be promoted if it was demoted. The node must be
// listed in its members file.
//
// It undoes only a demotion that it finds after startup, or after the node reappears in the file. Later demotions
// stand, because Resize demotes nodes while their files still list them.
func (r *reconciler) reclaimMembership(ctx context.Context) {
	g := r.g
	switch {
	case g.stopping.Load():
	case g.removal.removed.Load():
		found, _ := g.probeAll(g.knownAddrs())
		found = slices.DeleteFunc(found, func(n peer.Info) bool { return n.Cluster != g.currentClusterID() || n.ID == string(g.id) })
		if leader, addr := peer.FindLeader(found); leader != "" {
			if err := g.askToJoin(ctx, addr, leader); err != nil {
				g.recordProblem("the request to rejoin the cluster failed: " + err.Error())
			}
		}
	case r.reclaimingSince.IsZero() || !g.caughtUp.Load() || !g.Serving():
	case !g.isDemoted():
		r.reclaimingSince = time.Time{}
	case time.Since(r.reclaimingSince) >= reclaimVoteAfter && g.Promote(string(g.id)) == nil:
		g.log.Info("this node was promoted back to voter, because its members file lists it")
	}
}

// isDemoted reports whether this node is demoted.
func (g *Group) isDemoted() bool { return g.state.View().Members[string(g.id)].Hold }

// removeSurplusMember removes one member that the members file omits, or returns the reason to wait. It runs on the
// leader. A majority of the voters must have the same file, and so must the member itself unless it is down. Being
// down is never by itself a reason for removal.
func (r *reconciler) removeSurplusMember(ctx context.Context, list []string, config raft.Configuration, absent []string, surplus []raft.Server) (reason string) {
	g := r.g
	if len(absent) > 0 { // replacements must join first, and a misspelled address must not remove a member
		return "these listed nodes have not joined: " + strings.Join(absent, ", ")
	}
	agreeing := r.membersWithSameList(list, config)
	all := peer.Voters(config)
	if n := len(slices.DeleteFunc(slices.Clone(all), func(id raft.ServerID) bool { return !agreeing[id] })); 2*n <= len(all) {
		return fmt.Sprintf("only %d of the %d voters have the same members file as the leader", n, len(all))
	}
	joining := slices.IndexFunc(config.Servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter && !slices.Contains(surplus, s) })
	for _, s := range surplus {
		node := identity.NodeName(string(s.ID))
		var err error
		switch {
		case !agreeing[s.ID] && !g.isUnresponsive(s.ID): // the node may have a newer members file, and may be serving clients
			err = adminErrorf("%s is running with a different members file", node)
		case s.Suffrage == raft.Voter && joining >= 0:
			err = adminErrorf("the listed node %s is not a voter yet", identity.NodeName(string(config.Servers[joining].ID)))
		case s.ID == g.id:
			err = r.handOverLeadership(ctx, config, surplus)
		default:
			if err = g.checkQuorumWithout(s, config); err == nil {
				err = g.changeMembership(config, raft.RemoveServer, s.ID, "")
			}
			if err == nil {
				g.log.Info("removed a node that is not in the members file", "node", node)
			}
		}
		if err == nil {
			return ""
		}
		reason = err.Error()
	}
	return reason
}

// membersWithSameList probes the members and reports which of them have a members file equal to list. This keeps a
// single outdated file from shrinking the cluster.
func (r *reconciler) membersWithSameList(list []string, config raft.Configuration) map[raft.ServerID]bool {
	var addrs []string
	for _, s := range config.Servers {
		if !r.g.isUnresponsive(s.ID) { // probing a dead node would block until the timeout
			addrs = append(addrs, r.g.addressOf(s))
		}
	}
	found, _ := r.g.probeAll(addrs)
	agreeing := map[raft.ServerID]bool{}
	for _, n := range found {
		agreeing[raft.ServerID(n.ID)] = slices.Equal(n.Declared, list)
	}
	return agreeing
}

// handOverLeadership transfers leadership to a listed member, which will then remove this node. It tries the fastest
// member first.
func (r *reconciler) handOverLeadership(ctx context.Context, config raft.Configuration, surplus []raft.Server) (err error) {
	defer r.g.pacer.Suspend()()
	r.g.awaitRecentAcks(ctx)
	untried := slices.DeleteFunc(slices.Clone(config.Servers), func(s raft.Server) bool { return slices.Contains(surplus, s) })
	for {
		to, noSuccessor := r.g.chooseBestSuccessor(untried, nil)
		if noSuccessor != nil {
			return cmp.Or(err, noSuccessor)
		}
		if err = r.g.transferLeadership(ctx, string(to.ID)); err == nil {
			return nil
		}
		untried = slices.DeleteFunc(untried, func(s raft.Server) bool { return s == to })
	}
}

func (r *reconciler) recordDrift(config raft.Configuration, absent []string, surplus []raft.Server) {
	var differences []string
	for _, addr := range absent {
		differences = append(differences, addr+" is listed, but is not a member")
	}
	for _, s := range config.Servers {
		if node := identity.NodeName(string(s.ID)); slices.Contains(surplus, s) {
			differences = append(differences, fmt.Sprintf("%s at %s is a member, but not listed", node, peer.TrimID(string(s.Address))))
		} else if s.Suffrage != raft.Voter {
			differences = append(differences, node+" is listed, but has no vote")
		}
	}
	switch text := strings.Join(differences, "; "); {
	case text == "":
		r.lastMatched = time.Now()
		r.drift.Store(nil)
	case time.Since(r.lastMatched) >= driftAfter && r.drift.Swap(&text) == nil:
		r.g.log.Warn("the members differ from this node's members file", "how", text)
	}
}

// driftDescription describes how the membership differs from the members file. It returns "" until a difference has
// lasted for driftAfter.
func (r *reconciler) driftDescription() string {
	if text := r.drift.Load(); text != nil {
		return *text
	}
	return ""
}
