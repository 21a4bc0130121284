package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
)

const (
	// driftAfter is how long the members may differ from the declared list before that is reported. Files reach the
	// nodes at different times, and a kubelet takes up to 90 s.
	driftAfter = 5 * time.Minute
	// reclaimVoteAfter is how long a node that finds itself demoted waits before it takes its vote back. Resize may have just
	// demoted it, and then it is about to be stopped.
	reclaimVoteAfter = 30 * time.Second
)

// reconciler brings the members in line with the declared list. The leader removes those that the list omits. Nobody
// adds a node: one that is listed asks for its place itself, so a list cannot give a vote to a node that does not run.
type reconciler struct {
	g     *Group
	drift atomic.Pointer[string] // a difference that has lasted for driftAfter; nil: none

	// Only run uses these.
	reclaimingSince time.Time // when this node started or was listed again; zero once it has been seen not to be demoted
	lastMatched     time.Time // when the members and the list were last the same
	waitReason      string    // why the last removal had to wait, as logged
}

// run is the reconciler's goroutine, for as long as Raft runs.
func (r *reconciler) run() {
	ticker := time.NewTicker(reportInterval)
	defer ticker.Stop()
	r.reclaimingSince, r.lastMatched = time.Now(), time.Now()
	for {
		select {
		case <-r.g.ctx.Done():
			return
		case <-ticker.C:
		}
		if list := r.g.cfg.Port.declaredMembers(); list != nil {
			ctx, cancel := context.WithTimeout(r.g.ctx, adminTimeout)
			r.reconcile(ctx, list)
			cancel()
		}
	}
}

// reconcile takes at most one step. The next round repeats what fails.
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
		g.log.Info("a node that the members file omits is not removed yet", "why", reason)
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

// reclaimMembership gets a listed node its place back. A demotion is undone only once, after a start or a change of the list:
// Resize demotes nodes before their files omit them.
func (r *reconciler) reclaimMembership(ctx context.Context) {
	g := r.g
	switch {
	case g.stopping.Load():
	case g.removal.removed.Load():
		found, _ := g.probeAll(g.knownAddrs())
		found = slices.DeleteFunc(found, func(n peer.Info) bool { return n.Cluster != g.currentClusterID() || n.ID == string(g.id) })
		if leader, addr := peer.FindLeader(found); leader != "" {
			if err := g.askToJoin(ctx, addr, leader); err != nil {
				g.recordProblem("the leader has not taken it in again: " + err.Error())
			}
		}
	case r.reclaimingSince.IsZero() || !g.caughtUp.Load() || !g.Serving():
	case !g.isDemoted():
		r.reclaimingSince = time.Time{}
	case time.Since(r.reclaimingSince) >= reclaimVoteAfter && g.Promote(string(g.id)) == nil:
		g.log.Info("this node is in its members file, and votes again")
	}
}

// isDemoted reports whether this node is demoted.
func (g *Group) isDemoted() bool { return g.state.View().Members[string(g.id)].Hold }

// removeSurplusMember removes one surplus member, as the leader, or says why it must wait. A node is never removed for being down:
// that only stands in for its consent, once a majority has declared that it is to go.
func (r *reconciler) removeSurplusMember(ctx context.Context, list []string, config raft.Configuration, absent []string, surplus []raft.Server) (reason string) {
	g := r.g
	if len(absent) > 0 { // so a replacement comes first, and a misspelled address removes nobody
		return "these listed nodes have not joined: " + strings.Join(absent, ", ")
	}
	agreeing := r.membersWithSameList(list, config)
	all := peer.Voters(config)
	if n := len(slices.DeleteFunc(slices.Clone(all), func(id raft.ServerID) bool { return !agreeing[id] })); 2*n <= len(all) {
		return fmt.Sprintf("only %d of the %d voters have the leader's list", n, len(all))
	}
	joining := slices.IndexFunc(config.Servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter && !slices.Contains(surplus, s) })
	for _, s := range surplus {
		node := identity.NodeName(string(s.ID))
		var err error
		switch {
		case !agreeing[s.ID] && !g.isUnresponsive(s.ID): // it may have the newer list, and clients
			err = adminErrorf("%s runs, and has another list", node)
		case s.Suffrage == raft.Voter && joining >= 0:
			err = adminErrorf("%s has no vote yet", identity.NodeName(string(config.Servers[joining].ID)))
		case s.ID == g.id:
			err = r.handOverLeadership(ctx, config, surplus)
		default:
			if err = g.checkQuorumWithout(s, config); err == nil {
				err = g.changeMembership(config, raft.RemoveServer, s.ID, "")
			}
			if err == nil {
				g.log.Info("a node is removed, because the members file omits it", "node", node)
			}
		}
		if err == nil {
			return ""
		}
		reason = err.Error()
	}
	return reason
}

// membersWithSameList returns the members that have this list now. One outdated file must not shrink a cluster.
func (r *reconciler) membersWithSameList(list []string, config raft.Configuration) map[raft.ServerID]bool {
	var addrs []string
	for _, s := range config.Servers {
		if !r.g.isUnresponsive(s.ID) { // a probe would wait for it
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

// handOverLeadership passes the leadership to a node that stays, which then removes this one.
func (r *reconciler) handOverLeadership(ctx context.Context, config raft.Configuration, surplus []raft.Server) (err error) {
	for _, s := range config.Servers {
		if slices.Contains(surplus, s) {
			continue
		}
		if err = r.g.transferLeadership(ctx, string(s.ID)); err == nil {
			break
		}
	}
	return err
}

func (r *reconciler) recordDrift(config raft.Configuration, absent []string, surplus []raft.Server) {
	var differences []string
	for _, addr := range absent {
		differences = append(differences, addr+" is listed, but no member")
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

// driftDescription says how the members differ from the list, if they have for long.
func (r *reconciler) driftDescription() string {
	if text := r.drift.Load(); text != nil {
		return *text
	}
	return ""
}
