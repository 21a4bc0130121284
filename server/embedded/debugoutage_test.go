package embedded

import (
	"bufio"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func dialWire(t *testing.T, addr net.Addr) *wire {
	t.Helper()
	c, err := net.Dial(addr.Network(), addr.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(2 * patience))
	return &wire{t, c, bufio.NewReader(c)}
}

func TestADebugOutageRefusesConnectionsAndKeepsTheCounts(t *testing.T) {
	s := start(t, Config{Addrs: []string{"127.0.0.1:0", "unix:" + testnet.SocketPath(t)}, EnableDebugCommand: true})
	control := dialWire(t, s.Addrs().Redis[0])
	for _, remaining := range []string{"2", "1", "0"} {
		app := dialWire(t, s.Addrs().Redis[0])
		app.expect("THROTTLE k 3 1/d", `\[1 3 `+remaining+` .*`)
		dialWire(t, s.Addrs().Redis[1]).expect("PING", "PONG")

		control.expect("DEBUG OUTAGE ON\nDEBUG OUTAGE ON\nDEBUG CLOCK +1s", `OK \| OK \| OK`)
		app.expect("THROTTLE k 3 1/d", "closed")
		for _, addr := range s.Addrs().Redis {
			_, err := net.Dial(addr.Network(), addr.String())
			if !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, syscall.ENOENT) {
				t.Fatalf("a dial of %s in the outage: %v", addr, err)
			}
		}
		control.expect("DEBUG OUTAGE OFF\nDEBUG OUTAGE OFF", `OK \| OK`)
	}
	control.expect("DEBUG OUTAGE 5s\nDEBUG OUTAGE ON", `ERR syntax error \| OK`)
	if err := s.Shutdown(t.Context()); err != nil {
		t.Errorf("a shutdown in the outage: %v", err)
	}
}

func TestADebugOutageNeedsTheOption(t *testing.T) {
	s := start(t, Config{Addrs: []string{"127.0.0.1:0"}})
	dialWire(t, s.Addrs().Redis[0]).expect("DEBUG OUTAGE ON", "ERR DEBUG command not allowed.*")
}

func TestADebugOutageEndsWithItsConnection(t *testing.T) {
	s := start(t, Config{Addrs: []string{"unix:" + testnet.SocketPath(t)}, EnableDebugCommand: true})
	addr := s.Addrs().Redis[0]
	control := dialWire(t, addr)
	control.expect("DEBUG OUTAGE ON", "OK")
	control.Close()
	reopened := testnet.Await(patience, func() bool {
		c, err := net.Dial(addr.Network(), addr.String())
		if err == nil {
			c.Close()
		}
		return err == nil
	})
	if !reopened {
		t.Fatal("the socket stays closed")
	}
	dialWire(t, addr).expect("PING", "PONG")
}
