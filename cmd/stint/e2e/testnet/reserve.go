//go:build unix

package testnet

import (
	"net"
	"syscall"
	"testing"
)

// Addr returns a loopback address that belongs to the test until it ends. Servers can listen there again and again,
// and while none does, connections are refused.
//
// An established connection holds the port after its listener has closed. The kernel then gives it to nobody who asks
// for any port, but lets a listener with SO_REUSEADDR bind it, as those of Go and Redis have. A socket that is only
// bound would not do: macOS drops a SYN for it instead of refusing, so clients would wait for their timeout.
func Addr(t testing.TB) string {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("reserve a port: %v", err)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer stopListening(l.(*net.TCPListener))
	client, err := net.Dial("tcp", l.Addr().String())
	check(err)
	t.Cleanup(func() { _ = client.Close() })
	for {
		holder, err := l.Accept()
		check(err)
		if holder.RemoteAddr().String() == client.LocalAddr().String() {
			t.Cleanup(func() { _ = holder.Close() })
			return l.Addr().String()
		}
		_ = holder.Close() // a client of an earlier server on this port
	}
}

// stopListening closes a listener so that its port is free at once. Close alone would not do: a process that another
// test is starting has a copy of the socket between its fork and its exec.
func stopListening(l *net.TCPListener) {
	if raw, err := l.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = syscall.Shutdown(int(fd), syscall.SHUT_RD) // macOS cannot shut a listener down
		})
	}
	_ = l.Close()
}
