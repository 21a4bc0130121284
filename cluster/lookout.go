package cluster

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
)

const (
	// singleServerCluster stands for the cluster of a single server, which has none. Real ones have hexadecimal IDs.
	singleServerCluster = "single"
	lookoutEvery        = time.Second
)

// Lookout holds the Raft port of a single server whose members file has listed only itself. It finds out whether the
// server is a second limiter beside a cluster, and tells that cluster's nodes the same.
type Lookout struct {
	port     *port.Port
	rivals   rivalWatch
	cancel   context.CancelFunc
	watching sync.WaitGroup
}

// OpenLookout starts a Lookout for the node with this name. Of p it uses Listener, which may be nil, Advertise, Members,
// Dial and the TLS settings.
func OpenLookout(node string, p PortConfig, log *slog.Logger) *Lookout {
	if p.Listener == nil {
		p.Listener = make(noListener)
	}
	l := new(Lookout)
	self := port.Identity{Cluster: singleServerCluster, ID: node}
	l.port = port.Open(port.Options{
		Listener: p.Listener, ServerTLS: p.ServerTLS, ClientTLS: p.ClientTLS, GetClientTLS: p.GetClientTLS, Dial: p.Dial,
		Self: func() port.Identity { return self }, Single: true, Misdirected: l.rivals.noteCaller,
		Version1: port.Version1{Probe: rpc.KindProbe, Check: checkVersion1}, MaxFrame: mostForwarded, Log: slog.New(slog.DiscardHandler),
	})
	own := func() side {
		// Without a cluster, so that other single servers are rivals too.
		return side{addr: p.Advertise, listed: p.declared(), led: true, members: []state.Server{{ID: node, Addr: p.Advertise}}}
	}
	ctx, cancel := context.WithCancel(context.Background())
	l.cancel = cancel
	l.watching.Go(func() { l.rivals.run(ctx, l.port, own, lookoutEvery, log) })
	return l
}

// SecondLimiter is ClusterStatus.SecondLimiter for the single server. It is outvoted if its members file now lists a
// cluster that has the majority, and must then stop deciding.
func (l *Lookout) SecondLimiter() (text string, outvoted bool) {
	v := l.rivals.current()
	return v.text, v.outvoted
}

// Close closes the port, and waits for all goroutines.
func (l *Lookout) Close() error {
	l.cancel()
	l.watching.Wait()
	return l.port.Close()
}
