package cluster

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

const soloAddr = "local" // placeholder address of a node without a Raft port

// maxForwardBytes is the maximum size of a forwarded batch, and of its reply. It roughly matches what a client may
// request.
const maxForwardBytes = 64 << 20

// openPort opens the Raft port. Until the node is a member, the port accepts RPCs but no Raft traffic.
func (g *Group) openPort() {
	switch {
	case g.cfg.transport != nil:
		g.calls = g.cfg.calls
		if g.cfg.Slots != nil {
			g.siblings = g.calls
		}
		g.dialProbe = func(ctx context.Context, addr, id string) ([]byte, error) {
			return g.calls.Call(ctx, addr, id, rpc.KindProbe, nil)
		}
		return
	case g.cfg.Port == nil:
		_, g.cfg.transport = raft.NewInmemTransport(soloAddr)
		return
	}
	p := port.Open(port.Options{
		Listener:  g.cfg.Port.Listener,
		Advertise: g.cfg.Port.Advertise,
		ServerTLS: g.cfg.Port.ServerTLS,
		ClientTLS: g.cfg.Port.ClientTLS,
		Self:      func() port.Identity { return port.Identity{Cluster: g.currentClusterID(), ID: string(g.id)} },
		Serve:     g.serveCall,
		Lost:      g.failover.Suspect,
		ProbeKind: rpc.KindProbe,
		MaxFrame:  maxForwardBytes,
		Log:       g.log,

		StreamHeartbeat: g.cfg.ElectionTimeout / 2, // watchForStall must see several in its time
		Bugs:            g.bugs.Switch,

		Misdirected:  g.splitBrain.NoteCaller,
		GetClientTLS: g.cfg.Port.GetClientTLS,
		Dial:         g.cfg.Port.Dial,
	})
	g.cfg.transport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider: addressProvider{g},
		Logger:                newRaftLogger(g.log),
		Stream:                p,
		MaxPool:               maxPool,
		Timeout:               g.streamTimeout(),
	})
	g.calls = p
	g.acceptRaft = p.AcceptRaft
	g.drainCalls = p.Drain
	g.dialProbe = p.Probe
	if g.cfg.Slots != nil && g.cfg.CrossSlot != nil {
		g.siblings = port.Foreign{Port: p}
	}
}

// streamTimeout is how long the receiver of a Raft request may be silent.
func (g *Group) streamTimeout() time.Duration { return max(2*g.cfg.ElectionTimeout, 2*time.Second) }

// addressProvider resolves Raft IDs for Raft's transport. It returns host:port#ID, so that the handshake can verify
// the receiver's ID.
type addressProvider struct{ g *Group }

func (a addressProvider) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	if id == a.g.id {
		return raft.ServerAddress(a.g.addr() + "#" + string(id)), nil
	}
	if a.g.isReady() {
		for _, s := range a.g.latestConfiguration().Servers {
			if s.ID == id {
				return raft.ServerAddress(a.g.addressOf(s) + "#" + string(id)), nil
			}
		}
	}
	return "", fmt.Errorf("the cluster has no node %s", id)
}

// openOutboundPort opens a port that sends RPCs but accepts no connections. It is for callers without a running
// node.
func openOutboundPort(config *tls.Config, dial func(ctx context.Context, network, addr string) (net.Conn, error)) *port.Port {
	return port.Open(port.Options{
		Listener: make(noListener), ClientTLS: config, Dial: dial, MaxFrame: maxForwardBytes, Log: slog.New(slog.DiscardHandler),
		Self:      func() port.Identity { return port.Identity{ID: "operator"} },
		ProbeKind: rpc.KindProbe,
	})
}

// noListener is a net.Listener that never accepts a connection.
type noListener chan struct{}

func (l noListener) Accept() (net.Conn, error) { <-l; return nil, net.ErrClosed }
func (l noListener) Close() error              { close(l); return nil }
func (l noListener) Addr() net.Addr            { return new(net.TCPAddr) }
