package upstream

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
)

func TestAConnectionThatIsGivenUpIsReset(t *testing.T) {
	certified := httptest.NewTLSServer(nil) // only for its certificate
	certified.Close()
	for name, scheme := range map[string]string{"TCP": "", "TLS": "tls:"} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			if scheme != "" {
				l = tls.NewListener(l, certified.TLS)
			}
			defer l.Close()
			ended := make(chan error, 1)
			go func() { ended <- greetAndDiscard(l) }()

			s := New(Options{TLS: certified.Client().Transport.(*http.Transport).TLSClientConfig})
			defer s.Close()
			nc, socket, err := s.openSocket(t.Context(), scheme+l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			// Unread input would cause a reset by itself.
			if _, err := nc.Read(make([]byte, 1)); err != nil {
				t.Error(err)
			}
			c := &conn{nc: nc, socket: socket, closed: make(chan struct{})}
			c.close(errRetired)
			if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("the upstream's read ends with %v, want a reset", err)
			}
		})
	}
}

// greetAndDiscard sends one byte to the next client, and reads until the connection ends.
func greetAndDiscard(l net.Listener) error {
	c, err := l.Accept()
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := io.WriteString(c, "+"); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, c)
	return err
}
