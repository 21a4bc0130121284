package conn

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// hostConn is a connection to the address with the given index. It counts itself in open.
type hostConn struct {
	net.Conn
	index int
	open  *atomic.Int32
}

func (c hostConn) Close() error {
	c.open.Add(-1)
	return nil
}

// newHostDialer returns a dialer for a name with one address for each behaviour, and the count of its open connections.
func newHostDialer(behaviours []string, timeout time.Duration) (HostDialer, *atomic.Int32) {
	open := new(atomic.Int32)
	lookup := func(context.Context, string) (ips []net.IPAddr, _ error) {
		for i := range behaviours {
			ips = append(ips, net.IPAddr{IP: net.IPv4(192, 0, 2, byte(i))})
		}
		return ips, nil
	}
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		index := int(net.ParseIP(strings.TrimSuffix(addr, ":6390")).To4()[3])
		switch behaviours[index] {
		case "refuses":
			return nil, syscall.ECONNREFUSED
		case "silent":
			<-ctx.Done()
			return nil, ctx.Err()
		case "slow":
			time.Sleep(400 * time.Millisecond)
		case "late": // connects just as the dial is cancelled
			<-ctx.Done()
		}
		open.Add(1)
		return hostConn{index: index, open: open}, nil
	}
	return HostDialer{Lookup: lookup, Dial: dial, Timeout: timeout}, open
}

func TestTheAddressesOfANameAreRaced(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		addresses string
		timeout   time.Duration
		winner    int
		err       error
		after     time.Duration
	}{
		{addresses: "live live", timeout: time.Second},
		{addresses: "refuses refuses live", timeout: time.Second, winner: 2},
		{addresses: "silent live", timeout: time.Second, winner: 1, after: 250 * ms},
		{addresses: "silent live", timeout: time.Minute, winner: 1, after: 250 * ms},
		{addresses: "silent live", timeout: 40 * ms, winner: 1, after: 10 * ms},
		{addresses: "silent refuses silent silent live", timeout: time.Second, winner: 4, after: 400 * ms},
		{addresses: "slow silent", timeout: time.Second, after: 400 * ms},
		{addresses: "late live", timeout: time.Second, winner: 1, after: 250 * ms},
		{addresses: "refuses refuses", timeout: time.Second, err: syscall.ECONNREFUSED},
		{addresses: "silent silent", timeout: time.Second, err: context.DeadlineExceeded, after: minDialTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			dialer, open := newHostDialer(strings.Fields(c.addresses), c.timeout)
			ctx, cancel := context.WithTimeout(t.Context(), minDialTimeout)
			defer cancel()
			began := time.Now()
			conn, err := dialer.DialContext(ctx, "tcp", "stint.test:6390")
			winner, isConnected := conn.(hostConn)
			if winner.index != c.winner || !errors.Is(err, c.err) || time.Since(began) != c.after {
				t.Errorf("%+v: got address %d and error %v after %v", c, winner.index, err, time.Since(began))
			}
			if isConnected {
				_ = conn.Close()
			}
			if open.Load() != 0 {
				t.Errorf("%+v: %d connections stay open", c, open.Load())
			}
		})
	}
}

func TestOnlyANameIsLookedUp(t *testing.T) {
	dialed := ""
	dialer := HostDialer{
		Lookup: func(context.Context, string) ([]net.IPAddr, error) { return nil, &net.DNSError{IsNotFound: true} },
		Dial: func(_ context.Context, _, addr string) (net.Conn, error) {
			dialed = addr
			return nil, nil
		},
	}
	for addr, network := range map[string]string{"192.0.2.1:1": "tcp", "[fe80::1%eth0]:1": "tcp", ":1": "tcp", "no port": "tcp", "a:1": "unix"} {
		if _, err := dialer.DialContext(t.Context(), network, addr); err != nil || dialed != addr {
			t.Errorf("%s: dialled %q, error %v", addr, dialed, err)
		}
	}
	if _, err := dialer.DialContext(t.Context(), "tcp", "stint.test:1"); !IsUnsent(err) {
		t.Errorf("the error of an unknown name is %v", err)
	}
}
