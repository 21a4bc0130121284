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
	joinInterval    = 250 * time.Millisecond // how often a new node looks for a cluster
	joinLogInterval = 10 * time.Second       // how often a new node logs why it has not joined
)

// runJoinLoop runs on a node that is not yet a member of a cluster. It retries until the node has bootstrapped a
// cluster or been added to one, and then starts Raft.
func (g *Group) runJoinLoop() {
	begun, logged := time.Now(), time.Time{}
	for g.ctx.Err() == nil {
		joined, reason, err := g.tryToJoin()
		if joined && err == nil {
			g.problem.Store(nil)
			err = g.startRaft()
		}
		if err != nil {
			g.fatal(err)
		}
		if joined || err != nil {
			return
		}
		problem := "this node is not yet part of a cluster: " + reason
		g.problem.Store(&problem)
		if now := time.Now(); now.Sub(begun) > 2*time.Second && now.Sub(logged) > joinLogInterval {
			logged = now
			g.log.Info("this node is not yet part of a cluster", "why", reason)
		}
		select {
		case <-g.ctx.Done():
		case <-time.After(joinInterval):
		}
	}
}

// tryToJoin makes one attempt to join or bootstrap a cluster. reason explains why the node must keep waiting. An
// error is fatal to the node.
func (g *Group) tryToJoin() (joined bool, reason string, err error) {
	join, expect := g.cfg.Port.seedAddrs()
	found, missing := g.probeAll(join)
	g.stoppedPeers.recordProbes(found, missing, join, len(missing)) // every missing node must be known to be stopped: one that is only unreachable may still be serving
	g.restoreWait.updateFromProbes(found)
	members := slices.DeleteFunc(slices.Clone(found), func(n peer.Info) bool { return !n.Member })
	for _, n := range members {
		if n.HasMember(string(g.id)) && !g.hasImport() { // never join with an ImportFile: as the leader, this node would overwrite the cluster's state
			return true, "", g.setClusterID(n.Cluster)
		}
	}
	switch {
	case g.cfg.Port.membersFileOmits(g.addr()):
		return false, "this node's address " + g.addr() + " is not in its members file", nil
	case len(members) > 0 && g.hasImport():
		reason = fmt.Sprintf("this node has data to import, but there is a cluster already at %s: to join without that data, move this node's data directory away", members[0].Addr)
		if g.cfg.Port.declaredMembers() != nil { // wait, because the members file may change; the split-brain detector keeps this node from serving
			return false, reason, nil
		}
		return false, "", errors.New(reason)
	case len(members) > 0:
		leader, addr := peer.FindLeader(members)
		if leader == "" {
			return false, "the cluster has no leader now", nil
		}
		ctx, cancel := context.WithTimeout(g.ctx, adminTimeout)
		defer cancel()
		if err := g.askToJoin(ctx, addr, leader); err != nil {
			return false, "the join request to the leader failed: " + err.Error(), nil
		}
		return false, "the leader is adding this node", nil
	case versionConflictReason(missing) != "":
		return false, versionConflictReason(missing), nil
	case expect == 0:
		return false, "no node in --join is part of a cluster; use --bootstrap-expect to bootstrap a new cluster", nil
	case len(missing) > 0:
		return false, "bootstrapping requires all nodes in --join or --members to be reachable; missing: " + strings.Join(slices.Sorted(maps.Keys(missing)), ", "), nil
	}
	return g.tryToBootstrap(found)
}

// joinRequest asks the leader to add a node.
type joinRequest struct {
	ID, Node, Addr string
	Level          int
}

func (g *Group) askToJoin(ctx context.Context, addr, leader string) error {
	return g.sendControlRPC(ctx, addr, leader, rpc.KindJoin, joinRequest{string(g.id), g.cfg.NodeID, g.addr(), formatLevel()})
}
