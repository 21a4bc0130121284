package conn

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"time"
)

// HostDialer connects to whichever address of a host name accepts first, as in Happy Eyeballs (RFC 8305).
//
// net.Dialer does that only between IPv4 and IPv6. Within a family, it gives each address at least 2 s, which is longer
// than a dial may take here, so an address that drops packets would hide all later ones.
type HostDialer struct {
	Lookup  func(ctx context.Context, host string) ([]net.IPAddr, error)
	Dial    func(ctx context.Context, network, addr string) (net.Conn, error)
	Timeout time.Duration // timeout of one call
}

// DialContext is like net.Dialer.DialContext.
func (h HostDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(addr) // Dial reports a malformed address
	_, notIP := netip.ParseAddr(host)
	hasName := network == "tcp" && host != "" && notIP != nil
	if !hasName {
		return h.Dial(ctx, network, addr)
	}
	ips, err := h.Lookup(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return h.raceAddresses(ctx, ips, port)
}

// raceAddresses returns the first connection that is made, or else the first error. The dials start in order, each as
// soon as the previous one has failed. They are staggered so that all start within the first half of a call, which
// leaves the other half for the handshakes and the command.
func (h HostDialer) raceAddresses(ctx context.Context, ips []net.IPAddr, port string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type dialResult struct {
		conn net.Conn
		err  error
	}
	results := make(chan dialResult)
	window := min(h.Timeout, minDialTimeout) / 2
	var lastFailed chan struct{}
	for i, ip := range ips {
		previousFailed := lastFailed
		failed := make(chan struct{})
		lastFailed = failed
		go func() {
			select {
			case <-time.After(window * time.Duration(i) / time.Duration(len(ips))):
			case <-previousFailed:
			case <-ctx.Done(): // Dial then fails without connecting
			}
			conn, err := h.Dial(ctx, "tcp", net.JoinHostPort(ip.String(), port))
			results <- dialResult{conn: conn, err: err}
			if err != nil {
				close(failed)
			}
		}()
	}

	var winner net.Conn
	var firstErr error
	for range ips {
		result := <-results
		switch {
		case result.err != nil:
			firstErr = cmp.Or(firstErr, result.err)
		case winner == nil:
			winner = result.conn
			cancel()
		default:
			_ = result.conn.Close()
		}
	}
	if winner == nil {
		return nil, firstErr
	}
	return winner, nil
}
