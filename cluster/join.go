package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

const (
	joinEvery    = 250 * time.Millisecond // a node without a cluster looks for one this often
	joinLogEvery = 10 * time.Second       // and logs this often why it has none
)

// join is the goroutine of a node with an empty folder. The node takes part in Raft when it has founded a
// cluster, or a cluster has added it.
func (g *Group) join() {
	begun, logged := time.Now(), time.Time{}
	for g.ctx.Err() == nil {
		joined, why, err := g.tryToJoin()
		if joined && err == nil {
			g.trouble.Store(nil)
			err = g.start()
		}
		if err != nil {
			g.fatal(err)
		}
		if joined || err != nil {
			return
		}
		trouble := "this node is not yet part of a cluster: " + why
		g.trouble.Store(&trouble)
		if now := time.Now(); now.Sub(begun) > 2*time.Second && now.Sub(logged) > joinLogEvery {
			logged = now
			g.log.Info("this node is not yet part of a cluster", "why", why)
		}
		select {
		case <-g.ctx.Done():
		case <-time.After(joinEvery):
		}
	}
}

// tryToJoin looks for a cluster once. An error ends the node; why is the reason to wait.
func (g *Group) tryToJoin() (joined bool, why string, err error) {
	join, expect := g.cfg.Port.seeds()
	found, missing := g.probe(join)
	g.absence.note(found, missing, join, len(missing)) // one that is merely unreachable may serve, or be a single server
	g.restoreWait.observe(found)
	members := slices.DeleteFunc(slices.Clone(found), func(n peer.Info) bool { return !n.Member })
	for _, n := range members {
		if n.HasMember(string(g.id)) && !g.hasImport() { // as the leader, it would replace the cluster's state with its own
			return true, "", g.setCluster(n.Cluster)
		}
	}
	switch {
	case g.cfg.Port.omits(g.addr()):
		return false, "its own address " + g.addr() + " is not in its members file", nil
	case len(members) > 0 && g.hasImport():
		why = fmt.Sprintf("this node brings a state along, but there is a cluster already at %s: to join it without that state, move this node's data directory away", members[0].Addr)
		if g.cfg.Port.declared() != nil { // the file may change; until then the split-brain detector excludes the node
			return false, why, nil
		}
		return false, "", errors.New(why)
	case len(members) > 0:
		leader, addr := peer.FindLeader(members)
		if leader == "" {
			return false, "the cluster has no leader now", nil
		}
		ctx, cancel := context.WithTimeout(g.ctx, adminTimeout)
		defer cancel()
		if err := g.askToJoin(ctx, addr, leader); err != nil {
			return false, "the leader has not taken it in: " + err.Error(), nil
		}
		return false, "the leader is taking it in", nil
	case versionConflict(missing) != "":
		return false, versionConflict(missing), nil
	case expect == 0:
		return false, "no node of --join is part of a cluster; --bootstrap-expect founds a new one", nil
	case len(missing) > 0:
		return false, "to found a cluster all nodes of --join or --members must be there; missing: " + strings.Join(slices.Sorted(maps.Keys(missing)), ", "), nil
	}
	return g.foundCluster(found)
}

// joinRequest asks the leader to add a node.
type joinRequest struct {
	ID, Node, Addr string
	Level          int
	Durability     string // strict: older versions ask for it
}

func (g *Group) askToJoin(ctx context.Context, addr, leader string) error {
	return g.askLeader(ctx, addr, leader, rpc.KindJoin, joinRequest{string(g.id), g.cfg.NodeID, g.addr(), formatLevel(), "strict"})
}
