package load

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"testing"
)

// splittingListener accepts connections that send each TLS record in two pieces.
type splittingListener struct{ net.Listener }

func (l splittingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return splittingConn{c}, err
}

type splittingConn struct{ net.Conn }

func (c splittingConn) Write(b []byte) (int, error) {
	head, errHead := c.Conn.Write(b[:len(b)/2])
	tail, errTail := c.Conn.Write(b[head:])
	return head + tail, errors.Join(errHead, errTail)
}

func TestLoadOverTLSWithAPassword(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	certificate, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	serverTLS := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: key}}}
	s := serveOn(t, tls.NewListener(splittingListener{listen(t)}, serverTLS), func(key string) string {
		if key == "wrong" {
			return "-WRONGPASS\r\n"
		}
		return ":1\r\n"
	})
	c := Config{Addr: s.addr, TLS: &tls.Config{InsecureSkipVerify: true}, Password: "wrong", Conns: 2, Pipeline: 100, Keys: 300}
	c.Command = "HIT k:# " + strings.Repeat("x", 50_000) // a pipeline exceeds the socket's buffer
	if _, err := Run(t.Context(), c); !errors.As(err, new(*ServerError)) {
		t.Errorf("with a wrong password: %v", err)
	}
	c.Password = "right"
	r, err := Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Requests != c.Keys || s.keys["right"] < c.Conns {
		t.Errorf("%d requests and %d logins", r.Requests, s.keys["right"])
	}
}
