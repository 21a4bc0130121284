package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// Open starts a node from its log and snapshots. If they are empty, the node bootstraps or joins a cluster. Open
// does not wait for a leader. If it returns an error, the caller must close Log and the Listener.
func Open(cfg Config) (g *Group, err error) {
	if cfg.Keyspace == nil || cfg.Executor == nil || cfg.Log == nil || cfg.Snapshots == nil {
		return nil, fmt.Errorf("%w: Keyspace, Executor, Log and Snapshots are required", ErrConfig)
	}
	if cfg.Port != nil && cfg.Port.Listener == nil && cfg.transport == nil {
		return nil, fmt.Errorf("%w: Port needs a Listener", ErrConfig)
	}
	if cfg.DecisionTimeout <= 0 {
		cfg.DecisionTimeout = 500 * time.Millisecond
	}
	if cfg.ElectionTimeout <= 0 {
		cfg.ElectionTimeout = time.Second
	}
	if cfg.SnapshotBytes <= 0 {
		cfg.SnapshotBytes = 64 << 20
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Lookup == nil {
		cfg.Lookup = func([][]byte) (int32, bool) { return 0, false }
	}
	g = &Group{
		cfg: cfg, log: cfg.Logger, bugs: newBugSwitch(cfg.bug), leaderlessSince: time.Now(),
		ready: make(chan struct{}), halted: make(chan struct{}), proposals: make(chan proposal),
		work: make(chan struct{}, 1), slowRead: make(chan struct{}, 1), changes: make(chan struct{}, 1),
		stopped: make(chan struct{}), restoring: make(chan struct{}, 1), changing: make(chan struct{}, 1), pauses: make(chan (<-chan struct{})),
		transferring: make(chan struct{}, 1),
		steps:        make(chan shardStep),
	}
	g.acks = newAckTracker(g.appendBudget())
	g.pacer = newPacer(g)
	if cfg.Peers != nil {
		cfg.Peers.g = g
	}
	g.healthy, g.fatal = context.WithCancelCause(context.Background())
	g.ctx, g.cancel = context.WithCancel(g.healthy)
	if err := g.checkShardImport(); err != nil {
		return nil, err
	}
	if err := g.loadOrCreateIdentity(); err != nil {
		return nil, err
	}
	g.failover = newFailureDetector(g)
	g.inbox = inbox{g: g, requests: make(chan raft.RPC)}
	g.disk = &watchedLog{
		LogStore: cfg.Log, failStop: g.failStop, dir: cfg.Dir, hangAfter: max(cfg.ElectionTimeout, 200*time.Millisecond), logger: g.log,
	}
	// A write that outlasts the leader's lease, which is half of the election timeout, can end a leadership.
	g.disk.writes.slowAfter = min(g.appendBudget(), cfg.ElectionTimeout/2)
	g.waits.g = g
	g.divergence = divergenceGuard{disk: g.disk, snapshots: cfg.Snapshots}
	g.snapshot.writing = make(chan struct{}, 1)
	g.state = state.New(g.stateOptions())
	g.initClock()
	g.shards = newCoordinator(g)
	g.denials = newStaleDenials(g)
	g.deadlines = deadlines{timeout: cfg.DecisionTimeout, expire: g.timeOutBatch}
	if err := g.startOrJoinCluster(); err != nil {
		g.cancel()
		return nil, errors.Join(err, g.cfg.transport.Close())
	}
	if p, ok := g.calls.(*port.Port); ok {
		g.wg.Go(func() { g.splitBrain.Run(g.ctx, p, splitBrainHost{g}, cfg.ElectionTimeout, g.log) })
	}
	context.AfterFunc(g.healthy, g.stopAfterFailure)
	return g, nil
}

func (g *Group) stateOptions() state.Options {
	return state.Options{
		Keyspace: g.cfg.Keyspace, Level: formatLevel(), Now: g.cfg.Now, Fatal: g.fatal, Changed: g.onStateChanged,
		Fenced: func() { g.count.add(&g.count.Fenced, 1) }, Bugs: g.bugs.Switch, Scripts: g.cfg.Scripts,
		Diverged: g.divergence.failAsDiverged,
	}
}

// initClock must be called after g.id and g.state are set.
func (g *Group) initClock() {
	g.clock = clusterClock{
		host: g, id: g.id, local: g.cfg.Now, state: g.state, keyspace: g.cfg.Keyspace, timeout: g.cfg.ElectionTimeout, log: g.log,
	}
	g.clock.unfreeze()
	if g.cfg.Frozen != nil {
		g.clock.frozen.Store(*g.cfg.Frozen)
	}
}

// startOrJoinCluster starts Raft if this node is already a member. Otherwise it starts the join loop or, if the
// node has no Raft port, bootstraps a single-node cluster.
func (g *Group) startOrJoinCluster() error {
	g.openPort()
	has, err := raft.HasExistingState(g.cfg.Log, g.cfg.Log, g.cfg.Snapshots)
	if err != nil {
		return fmt.Errorf("check for existing Raft state in %s: %w", g.cfg.Dir, err)
	}
	if has && g.currentClusterID() == "" {
		if has, err = g.resumeBootstrap(); err != nil {
			return err
		}
	}
	member := has || g.currentClusterID() != "" // a node that was added, but stopped before receiving any entries, has a cluster ID and no Raft state
	if err := checkImportMarker(&g.cfg, member, g.hasImport()); err != nil {
		return err
	}
	g.restoreWait.startIfConfigured(g, member)
	switch {
	case has:
		if err := g.recoverQuorum(); err != nil {
			return err
		}
	case member:
	case g.calls != nil:
		g.joining.Go(g.runJoinLoop)
		return nil
	default:
		g.bootstrapLevel = formatLevel()
		if err := g.bootstrap([]raft.Server{{Suffrage: raft.Voter, ID: g.id, Address: soloAddr}}); err != nil {
			return err
		}
	}
	if err := cmp.Or(g.divergence.checkDivergedMarker(), g.removal.load(g.cfg.Log)); err != nil { // must follow recoverQuorum, which clears both markers
		return err
	}
	return g.startRaft()
}
