package client

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"syscall"
	"testing"
	"time"
)

// resolveAllNamesTo replaces the default resolver with one in memory, until the test ends.
func resolveAllNamesTo(t *testing.T, ips ...[4]byte) {
	was := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = was })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go replyToDNSQuery(theirs, ips)
		return ours, nil
	}}
}

// replyToDNSQuery speaks DNS over TCP (RFC 1035), and has only A records.
func replyToDNSQuery(conn net.Conn, ips [][4]byte) {
	defer conn.Close()
	var size uint16
	_ = binary.Read(conn, binary.BigEndian, &size)
	query := make([]byte, size)
	if _, err := io.ReadFull(conn, query); err != nil || size == 0 {
		return
	}
	const headerSize, typeA = 12, 1
	nameEnd := headerSize
	for query[nameEnd] != 0 {
		nameEnd += 1 + int(query[nameEnd])
	}
	if binary.BigEndian.Uint16(query[nameEnd+1:]) != typeA {
		ips = nil
	}
	reply := []byte{query[0], query[1], 0x81, 0x80, 0, 1, 0, byte(len(ips)), 0, 0, 0, 0}
	reply = append(reply, query[headerSize:nameEnd+5]...) // the question
	for _, ip := range ips {
		reply = append(reply, 0xc0, headerSize, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4) // the question's name, class IN, no TTL
		reply = append(reply, ip[:]...)
	}
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...))
}

// dropSYNs makes an address silent. Linux drops the SYNs for a listener whose accept queue is full.
func dropSYNs(t *testing.T, ip [4]byte, port int) {
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(socket) })
	if err := syscall.Bind(socket, &syscall.SockaddrInet4{Addr: ip, Port: port}); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Listen(socket, 0); err != nil {
		t.Fatal(err)
	}
	filler, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: ip[:], Port: port})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = filler.Close() })
}

func TestASilentAddressDoesNotHideALiveOne(t *testing.T) {
	listener, trust := serveTLS(t)
	silent, live := [4]byte{127, 0, 0, 2}, [4]byte{127, 0, 0, 1}
	dropSYNs(t, silent, listener.Addr().(*net.TCPAddr).Port)
	resolveAllNamesTo(t, silent, live)

	// The certificate must be checked against the name. Retry covers a slow machine.
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	c, err := New(Options{
		Addrs:   []string{"stint.test.:" + port},
		TLS:     &tls.Config{RootCAs: trust, VerifyConnection: wantServerName},
		Timeout: 100 * time.Millisecond,
		Retry:   10 * time.Second,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if r, err := throttle(t, c); !r.Allowed || err != nil {
		t.Errorf("got %+v, %v", r, err)
	}
}
