// Package network opens a server's listeners and connections, on the operating system or on the network that an
// embedder has configured. It also has what the ports share: TLS, connection limits, and counts of traffic.
package network

import (
	"context"
	"crypto/tls"
	"net"
	"time"
)

// ListenFunc has the signature of net.ListenConfig.Listen.
type ListenFunc func(ctx context.Context, network, addr string) (net.Listener, error)

// DialFunc has the signature of net.Dialer.DialContext.
type DialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

type listenKey struct{}

// WithListen returns a context that makes ListenTCP use the given function instead of the operating system. The
// function travels in the context because every function that opens a port already takes one.
func WithListen(ctx context.Context, listen ListenFunc) context.Context {
	return context.WithValue(ctx, listenKey{}, listen)
}

// ListenTCP opens a TCP listener at host:port. Every listener and connection address is a *net.TCPAddr or a Name. The
// operating system's connections get keepalive probes after a minute of silence, to find peers that have
// disappeared.
func ListenTCP(ctx context.Context, addr string) (net.Listener, error) {
	if listen, ok := ctx.Value(listenKey{}).(ListenFunc); ok {
		l, err := listen(ctx, "tcp", addr)
		if err != nil {
			return nil, err
		}
		return &customListener{l}, nil
	}
	config := net.ListenConfig{KeepAliveConfig: net.KeepAliveConfig{
		Enable: true, Idle: time.Minute, Interval: 20 * time.Second, Count: 3,
	}}
	return config.Listen(ctx, "tcp", addr)
}

// TCP connects to host:port. A nil DialFunc uses the operating system.
func (dial DialFunc) TCP(ctx context.Context, addr string) (net.Conn, error) {
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	return dial(ctx, "tcp", addr)
}

// TLS connects to host:port and completes the handshake. Unless config names a server, the certificate must name host.
func (dial DialFunc) TLS(ctx context.Context, addr string, config *tls.Config) (*tls.Conn, error) {
	socket, err := dial.TCP(ctx, addr)
	if err != nil {
		return nil, err
	}
	if config == nil {
		config = new(tls.Config)
	}
	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(addr)
	}
	c := tls.Client(socket, config)
	if err := c.HandshakeContext(ctx); err != nil {
		_ = socket.Close()
		return nil, err
	}
	return c, nil
}
