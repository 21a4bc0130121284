package transport

import (
	"crypto/tls"
	"net"
	"strings"
	"testing"
	"time"
)

// A client with a receive buffer smaller than a record gets large replies without pauses:
// with one for each record, these would take more than half a minute. TCP_CORK prevents them.
func TestASmallReceiveBufferOverTLSIsNoBrake(t *testing.T) {
	a := newAuthority(t)
	nc, err := net.Dial("tcp", tlsOnLoopback(t, newServer(t, Options{}), a.load(nil)))
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.(*net.TCPConn).SetReadBuffer(16 << 10); err != nil {
		t.Fatal(err)
	}
	_ = nc.SetDeadline(time.Now().Add(patience))
	c := wrap(t, tls.Client(nc, a.client(nil)))
	c.send("BIG 5000000\r\n")
	c.want("$5000000\r\n" + strings.Repeat("\x00", 5_000_000) + "\r\n")
}
