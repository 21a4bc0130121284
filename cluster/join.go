package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

const (
	joinEvery    = 250 * time.Millisecond // a node without a cluster looks for one this often
	joinLogEvery = 10 * time.Second       // and logs this often why it has none
)

// begin takes part in Raft if this node is a member. Otherwise it starts a cluster of its own if it has no
// Raft port, and looks for other nodes if it has one.
func (g *Group) begin() error {
	g.openPort()
	has, err := raft.HasExistingState(g.cfg.Log, g.cfg.Log, g.cfg.Snapshots)
	if err != nil {
		return fmt.Errorf("look for the state of Raft in %s: %w", g.cfg.Dir, err)
	}
	if has && g.cluster() == "" {
		if has, err = g.resumeFounding(); err != nil {
			return err
		}
	}
	member := has || g.cluster() != "" // a member without a state was added, and stopped before the leader sent it one
	if err := checkImportMark(&g.cfg, member, g.hasImport()); err != nil {
		return err
	}
	g.restoreWait.begin(g, member)
	switch {
	case has:
		if err := g.recoverQuorum(); err != nil {
			return err
		}
	case member:
	case g.calls != nil:
		g.joining.Go(g.join)
		return nil
	default:
		g.foundingLevel = formatLevel()
		if err := g.bootstrap([]raft.Server{{Suffrage: raft.Voter, ID: g.id, Address: soloAddr}}); err != nil {
			return err
		}
	}
	if err := cmp.Or(g.forks.check(), g.removal.load(g.cfg.Log)); err != nil { // after a recovery, which ends both
		return err
	}
	return g.start()
}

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
