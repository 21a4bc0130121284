package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/recovery"
)

// restartAfter delays the server's exit so that stint recover can finish. In a container, that command is killed
// when the server exits.
const restartAfter = 2 * time.Second

var errRestartToRecover = errors.New("stopping for a quorum recovery, which runs at the next start: start this node again within 15 minutes")

// Recover plans a quorum recovery that shrinks the cluster to the nodes named in keep, or to this node if keep is
// empty. It returns one line of description per member, or an error if the recovery is unsafe. If confirmed is
// true, the plan is stored and the node fail-stops, calling Config.Fatal. The next start carries out the plan.
func (g *Group) Recover(keep []string, confirmed bool) (plan []string, err error) {
	if g.calls == nil {
		return nil, recovery.ErrNoCluster
	}
	planner := g.recoveryPlanner()
	if g.isReady() {
		if _, leader := g.raft.LeaderWithID(); leader != "" && !g.removal.removed.Load() {
			return nil, recovery.HasLeaderError(string(leader))
		}
		planner.Members = g.latestConfiguration()
		for _, s := range planner.Members.Servers {
			planner.Addrs = append(planner.Addrs, g.addressOf(s))
		}
	}
	if plan, err = planner.Plan(g.ctx, keep, confirmed); err == nil && confirmed {
		restart := time.AfterFunc(restartAfter, func() { g.fatal(errRestartToRecover) })
		context.AfterFunc(g.ctx, func() { restart.Stop() })
	}
	return plan, err
}

// RecoverStopped is like [Group.Recover], for a node that is not running. It uses only cfg.Log, Snapshots, Now,
// Port.Join, Port.Dial and Port.ClientTLS. The caller must hold the data directory's lock, and must close Log.
func RecoverStopped(ctx context.Context, cfg Config, keep []string, confirmed bool) (plan []string, err error) {
	if cfg.Log == nil || cfg.Snapshots == nil || cfg.Port == nil {
		return nil, fmt.Errorf("%w: Log, Snapshots and Port are required", ErrConfig)
	}
	self, identityErr := identity.Load(cfg.Log)
	config, configErr := recovery.StoredConfiguration(cfg.Log, cfg.Snapshots)
	if err := errors.Join(identityErr, configErr); err != nil {
		return nil, err
	}
	if self.Name == SoloNode {
		return nil, recovery.ErrNoCluster
	}
	p := port.Open(port.Options{
		Listener: make(noListener), Dial: cfg.Port.Dial, ClientTLS: cfg.Port.ClientTLS, MaxFrame: maxForwardBytes,
		Self: func() port.Identity { return port.Identity{Cluster: self.Cluster, ID: self.ServerID()} }, Log: slog.New(slog.DiscardHandler),
	})
	defer p.Close()
	planner := recovery.Planner{
		ID: self.ServerID(), Cluster: self.Cluster, Members: config, Addrs: cfg.Port.Join,
		Calls: port.Foreign{Port: p}, Log: cfg.Log, Snapshots: cfg.Snapshots, Now: cfg.Now,
	}
	if planner.Now == nil {
		planner.Now = time.Now
	}
	return planner.Plan(ctx, keep, confirmed)
}

// recoveryPlanner returns a planner for this node, with the Members field left unset.
func (g *Group) recoveryPlanner() *recovery.Planner {
	planner := &recovery.Planner{ID: string(g.id), Cluster: g.currentClusterID(), Calls: g.calls, Log: g.cfg.Log, Snapshots: g.cfg.Snapshots, Now: g.cfg.Now}
	if p, ok := g.calls.(*port.Port); ok {
		planner.Calls = port.Foreign{Port: p} // a survivor that has already recovered has a different cluster ID
	}
	if g.cfg.Port != nil {
		join, _ := g.cfg.Port.seedAddrs()
		planner.Addrs = peer.SortedSet(join)
	}
	return planner
}
