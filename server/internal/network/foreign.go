package network

import (
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// Name is an address on an embedder's network that has no IP address. Nothing shows that a client with such an address
// is on this machine.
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

// normalizeAddr returns a as a *net.TCPAddr if it is an IP address and a port, and else as a Name. So a proxy's unix socket
// or pipe does not pass for one of the server's own, whose clients are trusted.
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

// customListener is a listener of an embedder's network. It and its connections have standard addresses, and are
// pointers, which can be compared and be keys of maps.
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

// customConn also hides a file descriptor, through which an event loop would bypass the network's Read and Write.
type customConn struct{ net.Conn }

func (c *customConn) LocalAddr() net.Addr  { return normalizeAddr(c.Conn.LocalAddr()) }
func (c *customConn) RemoteAddr() net.Addr { return normalizeAddr(c.Conn.RemoteAddr()) }

func (c *customConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
