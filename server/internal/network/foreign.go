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

// standard returns a as a *net.TCPAddr if it is an IP address and a port, and else as a Name. So a proxy's unix socket
// or pipe does not pass for one of the server's own, whose clients are trusted.
func standard(a net.Addr) net.Addr {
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

// foreignListener is a listener of an embedder's network. It and its connections have standard addresses, and are
// pointers, which can be compared and be keys of maps.
type foreignListener struct{ net.Listener }

func (l *foreignListener) Addr() net.Addr { return standard(l.Listener.Addr()) }

func (l *foreignListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if _, plain := c.(*net.TCPConn); plain {
		return c, nil
	}
	return &foreignConn{c}, nil
}

// foreignConn also hides a file descriptor, through which an event loop would bypass the network's Read and Write.
type foreignConn struct{ net.Conn }

func (c *foreignConn) LocalAddr() net.Addr  { return standard(c.Conn.LocalAddr()) }
func (c *foreignConn) RemoteAddr() net.Addr { return standard(c.Conn.RemoteAddr()) }

func (c *foreignConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
