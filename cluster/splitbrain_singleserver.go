package cluster

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/splitbrain"
	"github.com/stint-dev/stint/cluster/internal/state"
)

const splitBrainProbeInterval = time.Second // between two rounds of probes

// Lookout holds the Raft port of a single server whose members file has listed only itself. It finds out whether the
// server is a second limiter beside a cluster, and tells that cluster's nodes the same.
type Lookout struct {
	port       *port.Port
	splitBrain splitbrain.Detector
	cancel     context.CancelFunc
	watching   sync.WaitGroup
}

// OpenLookout starts a Lookout for the node with this name. Of p it uses Listener, which may be nil, Advertise, Members,
// Dial and the TLS settings.
func OpenLookout(node string, p PortConfig, log *slog.Logger) *Lookout {
	if p.Listener == nil {
		p.Listener = make(noListener)
	}
	l := new(Lookout)
	self := port.Identity{Cluster: splitbrain.SingleServerCluster, ID: node}
	l.port = port.Open(port.Options{
		Listener: p.Listener, ServerTLS: p.ServerTLS, ClientTLS: p.ClientTLS, GetClientTLS: p.GetClientTLS, Dial: p.Dial,
		Self: func() port.Identity { return self }, Single: true, Misdirected: l.splitBrain.NoteCaller,
		Version1: port.Version1{Probe: rpc.KindProbe, Check: checkVersion1}, MaxFrame: maxForwardBytes, Log: slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(context.Background())
	l.cancel = cancel
	l.watching.Go(func() { l.splitBrain.Run(ctx, l.port, singleServerHost{node, &p}, splitBrainProbeInterval, log) })
	return l
}

// SecondLimiter is ClusterStatus.SecondLimiter for the single server. It is outvoted if its members file now lists a
// cluster that has the majority, and must then stop deciding.
func (l *Lookout) SecondLimiter() (text string, outvoted bool) {
	v := l.splitBrain.Verdict()
	return v.Text, v.Outvoted
}

// Close closes the port, and waits for all goroutines.
func (l *Lookout) Close() error {
	l.cancel()
	l.watching.Wait()
	return l.port.Close()
}

// singleServerHost is a single server as its split-brain detector sees it.
type singleServerHost struct {
	node string
	port *PortConfig
}

// Side names no cluster, so that other single servers are rivals too.
func (h singleServerHost) Side() splitbrain.Side {
	self := state.Server{ID: h.node, Addr: h.port.Advertise}
	return splitbrain.Side{Addr: self.Addr, Listed: h.port.declaredMembers(), HasLeader: true, Members: []state.Server{self}}
}
