package httpapi

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/server/internal/network"
	"github.com/stint-dev/stint/server/internal/network/certs"
	"github.com/stint-dev/stint/server/internal/network/pipe"
)

// A conversation is what a client sends. These bytes in it are instructions.
const (
	briefPause = "\xf1" // ends a packet
	longPause  = "\xf2" // one is within the read timeout, and two are beyond it
	idlePause  = "\xf3" // beyond the idle timeout
	halfClose  = "\xf4"

	// Five fillers exceed maxHeader, but not the limit with net/http's slack. Six exceed both. In between, net/http's
	// verdict depends on the sizes of the packets.
	filler = "\xf5"
)

var pauses = map[string]time.Duration{briefPause: time.Millisecond, longPause: 3100 * time.Millisecond, idlePause: idleTimeout + time.Minute}

// converse sends a conversation. It returns all that the server has sent, and when the server closed the connection.
func converse(c net.Conn, conversation string) (received string, closedAfter time.Duration) {
	start := time.Now()
	closed := make(chan struct{})
	var sender sync.WaitGroup
	sender.Go(func() { send(c, strings.ReplaceAll(conversation, filler, strings.Repeat("x", 7000)), closed) })
	all, _ := io.ReadAll(c)
	closedAfter = time.Since(start)
	close(closed)
	_ = c.Close()
	sender.Wait()
	return string(all), closedAfter
}

func send(c net.Conn, conversation string, closed <-chan struct{}) {
	for {
		end := slices.IndexFunc([]byte(conversation), func(b byte) bool { return b >= briefPause[0] && b <= halfClose[0] })
		if end < 0 {
			_, _ = io.WriteString(c, conversation)
			return
		}
		_, _ = io.WriteString(c, conversation[:end])
		instruction := conversation[end : end+1]
		conversation = conversation[end+1:]
		if instruction == halfClose {
			_ = c.(interface{ CloseWrite() error }).CloseWrite()
			return
		}
		select {
		case <-time.After(pauses[instruction]):
		case <-closed:
			return
		}
	}
}

// duplex is a buffered connection in memory whose directions close separately.
type duplex struct {
	net.Conn // for reading
	out      net.Conn
}

func (d duplex) Write(b []byte) (int, error)        { return d.out.Write(b) }
func (d duplex) CloseWrite() error                  { return d.out.Close() }
func (d duplex) Close() error                       { return errors.Join(d.Conn.Close(), d.out.Close()) }
func (d duplex) SetWriteDeadline(t time.Time) error { return d.out.SetWriteDeadline(t) }
func (d duplex) SetDeadline(t time.Time) error {
	return errors.Join(d.SetReadDeadline(t), d.SetWriteDeadline(t))
}

func (l *pipes) dialDuplex(t *testing.T) net.Conn {
	bufferedPipe := func() (reader, writer net.Conn) {
		listener := pipe.Listen()
		dialed := make(chan net.Conn)
		go func() {
			c, _ := listener.Dial(t.Context())
			dialed <- c
		}()
		reader, _ = listener.Accept()
		return reader, <-dialed
	}
	serverIn, clientOut := bufferedPipe()
	clientIn, serverOut := bufferedPipe()
	l.conns <- duplex{serverIn, serverOut}
	return duplex{clientIn, clientOut}
}

// mutualTLS returns both sides' configuration of a port that requires a client certificate. The certificate is valid
// in virtual time too.
func mutualTLS(t testing.TB) (*network.PortTLS, *tls.Config) {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{DNSNames: []string{"stint"}, NotAfter: time.Now().AddDate(100, 0, 0), IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	key, _ := x509.MarshalPKCS8PrivateKey(private)
	write := func(name, kind string, der []byte) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	certFile := write("cert.pem", "CERTIFICATE", der)
	certificates, err := certs.Load(certs.Files{Cert: certFile, Key: write("key.pem", "PRIVATE KEY", key), CA: certFile})
	if err != nil {
		t.Fatal(err)
	}
	parsed, _ := x509.ParseCertificate(der)
	client := &tls.Config{ServerName: "stint", RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}}
	client.RootCAs.AddCert(parsed)
	return &network.PortTLS{Certificates: certificates}, client
}
