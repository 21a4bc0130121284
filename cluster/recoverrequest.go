package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
)

// Raft can be given other members only while it is not running. So a recovery is requested first, and carried out by
// the node's next start. That start uses the request up in any case. It discards one that is old, or whose checks no
// longer hold, so that a forgotten request cannot split a cluster that has got its quorum back.

const (
	// requestHolds is how long a request waits for a start. The kubelet delays a restart by up to 5 minutes.
	requestHolds = 15 * time.Minute
	// restartAfter lets the caller finish: in a container, its process is killed when the server's ends.
	restartAfter = 2 * time.Second
)

var keyRecovery = []byte("stint/recovery") // a mark with the JSON of a recoveryRequest

var errRestartToRecover = errors.New("a quorum recovery is requested, which the next start carries out: start this node again within 15 minutes")

type recoveryRequest struct {
	Keep    []survivor `json:"keep"`
	Cluster string     `json:"cluster"` // its id afterwards
	Log     position   `json:"log"`
	At      time.Time  `json:"at"`
	Begun   bool       `json:"begun"` // the log may be rewritten already, so there is no way back
}

func (r *recoveryRequest) store(log raft.StableStore) error {
	text, err := json.Marshal(r)
	if err == nil {
		err = log.Set(keyRecovery, identity.EncodeMark(string(text)))
	}
	if err != nil {
		return fmt.Errorf("write the request for a recovery: %w", err)
	}
	return nil
}

// Recover plans to cut a cluster that has lost its quorum down to the nodes named in keep, or without names to this
// node. It returns a line for each member, or an error if that is not safe. If confirmed is true, the node then fails,
// which Config.Fatal is told, and its next start carries the plan out.
func (g *Group) Recover(keep []string, confirmed bool) (plan []string, err error) {
	if g.calls == nil {
		return nil, errNoOthers
	}
	r := g.recovery()
	if g.isReady() {
		if _, leader := g.raft.LeaderWithID(); leader != "" && !g.membership.removed.Load() {
			return nil, errHasLeader(string(leader))
		}
		r.config = g.config()
		for _, s := range r.config.Servers {
			r.addrs = append(r.addrs, g.addressOf(s))
		}
	}
	if plan, err = r.request(g.ctx, keep, confirmed); err == nil && confirmed {
		restart := time.AfterFunc(restartAfter, func() { g.fatal(errRestartToRecover) })
		context.AfterFunc(g.ctx, func() { restart.Stop() })
	}
	return plan, err
}

// RecoverStopped is [Group.Recover] for a node that is not running. Of cfg it uses Log, Snapshots, Now, and Join, Dial
// and ClientTLS of Port. The caller holds the lock of the directory, and closes Log.
func RecoverStopped(ctx context.Context, cfg Config, keep []string, confirmed bool) (plan []string, err error) {
	if cfg.Log == nil || cfg.Snapshots == nil || cfg.Port == nil {
		return nil, fmt.Errorf("%w: Log, Snapshots and Port are required", ErrConfig)
	}
	self, identityErr := identity.Load(cfg.Log)
	config, configErr := storedConfiguration(cfg.Log, cfg.Snapshots)
	if err := errors.Join(identityErr, configErr); err != nil {
		return nil, err
	}
	if self.Name == SoloNode {
		return nil, errNoOthers
	}
	p := port.Open(port.Options{
		Listener: make(noListener), Dial: cfg.Port.Dial, ClientTLS: cfg.Port.ClientTLS, MaxFrame: mostForwarded,
		Self: func() port.Identity { return port.Identity{Cluster: self.Cluster, ID: self.ServerID()} }, Log: slog.New(slog.DiscardHandler),
	})
	defer p.Close()
	r := recovery{
		id: self.ServerID(), cluster: self.Cluster, config: config, addrs: cfg.Port.Join,
		calls: port.Foreign{Port: p}, log: cfg.Log, snapshots: cfg.Snapshots, now: cfg.Now,
	}
	if r.now == nil {
		r.now = time.Now
	}
	return r.request(ctx, keep, confirmed)
}

// noListener is the listener of a port that only calls.
type noListener chan struct{}

func (l noListener) Accept() (net.Conn, error) { <-l; return nil, net.ErrClosed }
func (l noListener) Close() error              { close(l); return nil }
func (l noListener) Addr() net.Addr            { return new(net.TCPAddr) }

// recovery returns this node's, without the configuration.
func (g *Group) recovery() *recovery {
	r := &recovery{id: string(g.id), cluster: g.cluster(), calls: g.calls, log: g.cfg.Log, snapshots: g.cfg.Snapshots, now: g.cfg.Now}
	if p, ok := g.calls.(*port.Port); ok {
		r.calls = port.Foreign{Port: p} // a survivor that has recovered is in another cluster already
	}
	if g.cfg.Port != nil {
		join, _ := g.cfg.Port.seeds()
		r.addrs = peer.SortedSet(join)
	}
	return r
}

// recoverByRequest carries out a request, or discards it.
func (g *Group) recoverByRequest() error {
	text, err := identity.ReadMark(g.cfg.Log, keyRecovery)
	if text == "" {
		return err
	}
	var request recoveryRequest
	if err := json.Unmarshal([]byte(text), &request); err != nil {
		return fmt.Errorf("read the request for a recovery: %w", err)
	}
	if !request.Begun {
		if err := g.recovery().recheck(g.ctx, &request); err != nil {
			g.log.Warn("a request for a quorum recovery is discarded: run stint recover again if it is still needed", "why", err)
			return g.cfg.Log.Set(keyRecovery, nil)
		}
		request.Begun = true
		if err := request.store(g.cfg.Log); err != nil {
			return err
		}
	}
	if err := g.cutDown(request.Keep, request.Cluster); err != nil {
		return fmt.Errorf("recover the cluster, which has begun and goes on at the next start: %w", err)
	}
	g.log.Warn("the cluster is recovered from the loss of its quorum: it lacks what only the dropped nodes had. If one returns, stint status on it says how to back it up and rejoin",
		"nodes", len(request.Keep), "cluster", request.Cluster)
	return g.cfg.Log.Set(keyRecovery, nil)
}

// recheck returns why a request must not be carried out any more.
func (r *recovery) recheck(ctx context.Context, request *recoveryRequest) (err error) {
	if r.now().Sub(request.At).Abs() > requestHolds {
		return fmt.Errorf("it was made at %s, and holds for %v", request.At.Format(time.RFC3339), requestHolds)
	}
	r.config, err = storedConfiguration(r.log, r.snapshots)
	if err != nil {
		return err
	}
	var keep []string
	for _, p := range request.Keep {
		keep = append(keep, identity.NodeName(p.ID))
	}
	now, _, err := r.plan(ctx, keep)
	if err == nil && (now.Log.compare(request.Log) > 0 || now.Cluster != request.Cluster) {
		return errors.New("the cluster has had a leader since")
	}
	return err
}
