package transport

import (
	"crypto/tls"
	"log/slog"
	"net"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// The Go client and sidecars end every connection with a reset.
func TestAResetOfAnIdleConnectionIsNoFault(t *testing.T) {
	logged := new(syncBuilder)
	a := newAuthority(t)
	s := newServer(t, Options{Log: slog.New(slog.NewTextHandler(logged, nil))})
	plain := dialPlain(t, plainOnLoopback(t, s))
	secure := dialTLS(t, tlsOnLoopback(t, s, a.load(nil)), a.client(nil))
	plain.ping()
	secure.ping()
	for _, socket := range []net.Conn{plain.Conn, secure.Conn.(*tls.Conn).NetConn()} {
		if err := socket.(*net.TCPConn).SetLinger(0); err != nil {
			t.Fatal(err)
		}
		_ = socket.Close()
	}
	testnet.Eventually(t, "both connections have ended", func() bool { return s.Stats().Current == 0 })
	if counted := disconnects(s); len(counted) > 0 || logged.String() != "" {
		t.Errorf("counted %v, and logged:\n%s", counted, logged)
	}
}
