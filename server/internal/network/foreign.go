package network

import (
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// Name is a non-IP net.Addr on an embedder's custom network. A client with such an address must not be assumed to
// be local.
type Name struct {
	Net      string // "tcp" or "tls"
	HostPort string
}

func (n Name) Network() string { return n.Net }
func (n Name) String() string  { return n.HostPort }

// Port returns the port of an address, or 0 if it has none.
func Port(a net.Addr) int {
	_, port, _ := net.SplitHostPort(a.String())
	n, _ := strconv.Atoi(port)
	return n
}

// normalizeAddr converts an address to a *net.TCPAddr if it is an IP address and port, and to a Name otherwise.
// This keeps a proxy's Unix socket or pipe from being mistaken for the server's own, whose clients are trusted.
func normalizeAddr(a net.Addr) net.Addr {
	if tcp, ok := a.(*net.TCPAddr); ok && tcp != nil {
		return tcp
	}
	text := "unknown"
	if a != nil {
		text = a.String()
	}
	if ip, err := netip.ParseAddrPort(text); err == nil {
		return net.TCPAddrFromAddrPort(ip)
	}
	if !strings.Contains(text, ":") {
		text += ":0" // clients split the addresses of CLIENT LIST at the colon
	}
	return Name{"tcp", text}
}

// customListener wraps a listener from an embedder's network, and normalizes its addresses. The listener and its
// connections are pointers, so that they are comparable and can be map keys.
type customListener struct{ net.Listener }

func (l *customListener) Addr() net.Addr { return normalizeAddr(l.Listener.Addr()) }

func (l *customListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if _, plain := c.(*net.TCPConn); plain {
		return c, nil
	}
	return &customConn{c}, nil
}

// customConn wraps a connection from an embedder's network, and normalizes its addresses. It also hides any file
// descriptor, which an event loop would use to bypass the connection's Read and Write.
type customConn struct{ net.Conn }

func (c *customConn) LocalAddr() net.Addr  { return normalizeAddr(c.Conn.LocalAddr()) }
func (c *customConn) RemoteAddr() net.Addr { return normalizeAddr(c.Conn.RemoteAddr()) }

func (c *customConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
