package embedded

import (
	"context"
	"net"

	"github.com/stint-dev/stint/server/internal/network"
)

// Network carries a server's TCP traffic: its ports, and its connections to other nodes and to an upstream. It can
// be an overlay network, a proxy, or a simulation. The server adds TLS itself; unix sockets and Server.Dial bypass
// the Network.
//
// Protected mode treats a client as local only if its address is a loopback IP address with a port. All clients of
// the HTTP, gRPC and pprof ports count as local if the port's configured address is loopback, so Listen must not
// expose such an address to other machines.
//
// A dial to a closed port should fail instead of hanging, because nodes use that failure to distinguish a crashed
// leader from a slow one.
type Network interface {
	// Listen is like net.ListenConfig.Listen. Its network is "tcp".
	Listen(ctx context.Context, network, addr string) (net.Listener, error)
	// Dial is like net.Dialer.DialContext. Its network is "tcp".
	Dial(ctx context.Context, network, addr string) (net.Conn, error)
}

// withNetworkListener returns a context that makes network.ListenTCP use Config.Network, if it is set.
func (c *Config) withNetworkListener(ctx context.Context) context.Context {
	if c.Network == nil {
		return ctx
	}
	return network.WithListen(ctx, c.Network.Listen)
}

func (c *Config) dialFunc() network.DialFunc {
	if c.Network == nil {
		return new(net.Dialer).DialContext
	}
	return c.Network.Dial
}
