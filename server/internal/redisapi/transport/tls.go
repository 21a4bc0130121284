package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/network"
	"github.com/stint-dev/stint/server/internal/network/certs"
	"github.com/stint-dev/stint/server/internal/network/rawsock"
)

const tlsRecord = 16 << 10 // maximum payload of a TLS record, bytes

// ListenTLS opens a listener on tls:host:port. Each connection uses the certificate that is current when the
// connection is accepted. The handshake runs on the connection's goroutine (tls_handshake.go).
func ListenTLS(ctx context.Context, addr string, certs *certs.Certificates) (net.Listener, error) {
	if certs == nil {
		return nil, errors.New("open the listener " + addr + ": there is no certificate")
	}
	l, err := network.Listen(ctx, strings.TrimPrefix(addr, input.TLSPrefix))
	if err != nil {
		return nil, err
	}
	return &tlsListener{l, certs}, nil
}

// tlsListener accepts connections that speak TLS.
type tlsListener struct {
	net.Listener
	certs *certs.Certificates
}

func (l *tlsListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return newTLSServerConn(nc, l.certs.Config()), nil
}

// Addr returns the listener's address with "tls" as its network.
func (l *tlsListener) Addr() net.Addr {
	if tcp, ok := l.Listener.Addr().(*net.TCPAddr); ok {
		return network.TLSAddr{TCPAddr: tcp}
	}
	return network.Name{Net: "tls", HostPort: l.Listener.Addr().String()}
}

// Verifies reports whether nc requires a client certificate signed by --tls-ca. It may be called before the
// handshake.
func Verifies(nc net.Conn) bool {
	s, ok := socketOf(nc)
	return ok && s.requiresClientCert
}

// newTLSServerConn returns the server's side of a TLS connection over nc.
func newTLSServerConn(nc net.Conn, config *tls.Config) *tls.Conn {
	verifies := config.ClientAuth == tls.RequireAndVerifyClientCert
	sock := &socket{Conn: rawsock.Conn(nc), writeTimeout: writeTimeout, requiresClientCert: verifies, records: new(recordReader)}
	return tls.Server(sock, config)
}
