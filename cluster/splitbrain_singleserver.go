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

const splitBrainProbeInterval = time.Second // how often a single server probes the listed nodes

// Lookout is the split-brain detector of a single server whose members file listed only that server. It listens on
// the Raft port, detects a cluster that is running alongside the server, and lets that cluster's nodes detect the
// server.
type Lookout struct {
	port       *port.Port
	splitBrain splitbrain.Detector
	cancel     context.CancelFunc
	watching   sync.WaitGroup
}

// OpenLookout starts the split-brain detector for the named node. It uses only p.Listener, which may be nil,
// Advertise, Members, Dial and the TLS settings.
func OpenLookout(node string, p PortConfig, log *slog.Logger) *Lookout {
	if p.Listener == nil {
		p.Listener = make(noListener)
	}
	l := new(Lookout)
	self := port.Identity{Cluster: splitbrain.SingleServerCluster, ID: node}
	l.port = port.Open(port.Options{
		Listener: p.Listener, ServerTLS: p.ServerTLS, ClientTLS: p.ClientTLS, GetClientTLS: p.GetClientTLS, Dial: p.Dial,
		Self: func() port.Identity { return self }, Single: true, Misdirected: l.splitBrain.NoteCaller,
		ProbeKind: rpc.KindProbe, MaxFrame: maxForwardBytes, Log: slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(context.Background())
	l.cancel = cancel
	l.watching.Go(func() { l.splitBrain.Run(ctx, l.port, singleServerHost{node, &p}, splitBrainProbeInterval, log) })
	return l
}

// SecondLimiter describes a detected split brain, like ClusterStatus.SecondLimiter. outvoted is true if another
// working cluster holds a majority of the addresses in the members file. The server must then stop serving.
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

// singleServerHost implements [splitbrain.Host] for a single server.
type singleServerHost struct {
	node string
	port *PortConfig
}

// Side leaves Cluster empty, so that another single server also counts as a split brain.
func (h singleServerHost) Side() splitbrain.Side {
	self := state.Server{ID: h.node, Addr: h.port.Advertise}
	return splitbrain.Side{Addr: self.Addr, Listed: h.port.declaredMembers(), HasLeader: true, Members: []state.Server{self}}
}
