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
	// claimAfter is how long a node that finds itself demoted waits before it takes its vote back. Resize may have just
	// demoted it, and then it is about to be stopped.
	claimAfter = 30 * time.Second
)

// reconciler brings the members in line with the declared list. The leader removes those that the list omits. Nobody
// adds a node: one that is listed asks for its place itself, so a list cannot give a vote to a node that does not run.
type reconciler struct {
	g     *Group
	drift atomic.Pointer[string] // a difference that has lasted for driftAfter; nil: none

	// Only run uses these.
	claiming time.Time // when this node started or was listed again; zero once it has been seen not to be demoted
	agreed   time.Time // when the members and the list were last the same
	waiting  string    // why the last removal had to wait, as logged
}

// run is the reconciler's goroutine, for as long as Raft runs.
func (r *reconciler) run() {
	ticker := time.NewTicker(reportEvery)
	defer ticker.Stop()
	r.claiming, r.agreed = time.Now(), time.Now()
	for {
		select {
		case <-r.g.ctx.Done():
			return
		case <-ticker.C:
		}
		if list := r.g.cfg.Port.declared(); list != nil {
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
		r.claim(ctx)
	} else {
		r.claiming = time.Now()
	}
	config := g.config()
	absent, surplus := compare(list, config)
	r.noteDrift(config, absent, surplus)
	why := ""
	if len(surplus) > 0 && g.leader().self {
		why = r.shrink(ctx, list, config, absent, surplus)
	}
	if why != "" && why != r.waiting {
		g.log.Info("a node that the members file omits is not removed yet", "why", why)
	}
	r.waiting = why
}

// compare returns the listed addresses that no member has, and the members that are not listed.
func compare(list []string, config raft.Configuration) (absent []string, surplus []raft.Server) {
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

// claim gets a listed node its place back. A demotion is undone only once, after a start or a change of the list:
// Resize demotes nodes before their files omit them.
func (r *reconciler) claim(ctx context.Context) {
	g := r.g
	switch {
	case g.stopping.Load():
	case g.removal.removed.Load():
		found, _ := g.probe(g.knownAddrs())
		found = slices.DeleteFunc(found, func(n peer.Info) bool { return n.Cluster != g.cluster() || n.ID == string(g.id) })
		if leader, addr := peer.FindLeader(found); leader != "" {
			if err := g.askToJoin(ctx, addr, leader); err != nil {
				g.noteTrouble("the leader has not taken it in again: " + err.Error())
			}
		}
	case r.claiming.IsZero() || !g.caughtUp.Load() || !g.Serving():
	case !g.held():
		r.claiming = time.Time{}
	case time.Since(r.claiming) >= claimAfter && g.Promote(string(g.id)) == nil:
		g.log.Info("this node is in its members file, and votes again")
	}
}

// held reports whether this node is demoted.
func (g *Group) held() bool { return g.state.View().Members[string(g.id)].Hold }

// shrink removes one surplus member, as the leader, or says why it must wait. A node is never removed for being down:
// that only stands in for its consent, once a majority has declared that it is to go.
func (r *reconciler) shrink(ctx context.Context, list []string, config raft.Configuration, absent []string, surplus []raft.Server) (why string) {
	g := r.g
	if len(absent) > 0 { // so a replacement comes first, and a misspelled address removes nobody
		return "these listed nodes have not joined: " + strings.Join(absent, ", ")
	}
	agreeing := r.agreeing(list, config)
	all := peer.Voters(config)
	if n := len(slices.DeleteFunc(slices.Clone(all), func(id raft.ServerID) bool { return !agreeing[id] })); 2*n <= len(all) {
		return fmt.Sprintf("only %d of the %d voters have the leader's list", n, len(all))
	}
	joining := slices.IndexFunc(config.Servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter && !slices.Contains(surplus, s) })
	for _, s := range surplus {
		node := identity.NodeName(string(s.ID))
		var err error
		switch {
		case !agreeing[s.ID] && !g.silent(s.ID): // it may have the newer list, and clients
			err = refuse("%s runs, and has another list", node)
		case s.Suffrage == raft.Voter && joining >= 0:
			err = refuse("%s has no vote yet", identity.NodeName(string(config.Servers[joining].ID)))
		case s.ID == g.id:
			err = r.handOver(ctx, config, surplus)
		default:
			if err = g.canSpare(s, config); err == nil {
				err = g.change(config, raft.RemoveServer, s.ID, "")
			}
			if err == nil {
				g.log.Info("a node is removed, because the members file omits it", "node", node)
			}
		}
		if err == nil {
			return ""
		}
		why = err.Error()
	}
	return why
}

// agreeing returns the members that have this list now. One outdated file must not shrink a cluster.
func (r *reconciler) agreeing(list []string, config raft.Configuration) map[raft.ServerID]bool {
	var addrs []string
	for _, s := range config.Servers {
		if !r.g.silent(s.ID) { // a probe would wait for it
			addrs = append(addrs, r.g.addressOf(s))
		}
	}
	found, _ := r.g.probe(addrs)
	agreeing := map[raft.ServerID]bool{}
	for _, n := range found {
		agreeing[raft.ServerID(n.ID)] = slices.Equal(n.Declared, list)
	}
	return agreeing
}

// handOver passes the leadership to a node that stays, which then removes this one.
func (r *reconciler) handOver(ctx context.Context, config raft.Configuration, surplus []raft.Server) (err error) {
	for _, s := range config.Servers {
		if slices.Contains(surplus, s) {
			continue
		}
		if err = r.g.transfer(ctx, string(s.ID)); err == nil {
			break
		}
	}
	return err
}

func (r *reconciler) noteDrift(config raft.Configuration, absent []string, surplus []raft.Server) {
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
		r.agreed = time.Now()
		r.drift.Store(nil)
	case time.Since(r.agreed) >= driftAfter && r.drift.Swap(&text) == nil:
		r.g.log.Warn("the members differ from this node's members file", "how", text)
	}
}

// lastingDrift says how the members differ from the list, if they have for long.
func (r *reconciler) lastingDrift() string {
	if text := r.drift.Load(); text != nil {
		return *text
	}
	return ""
}
