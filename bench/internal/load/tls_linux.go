package load

import (
	"crypto/tls"
	"fmt"
	"net"
	"syscall"
)

// tlsSocket is the transport below a connection's crypto/tls client.
type tlsSocket struct {
	net.Conn // nil: the generator uses only Read and Write
	conn     *conn
}

// Read may return EAGAIN. That error is temporary, so crypto/tls keeps a partial record for the next call.
func (s tlsSocket) Read(buf []byte) (int, error) { return s.conn.readSocket(buf) }

// Write queues what the socket does not accept, because crypto/tls cannot resume a write.
func (s tlsSocket) Write(record []byte) (int, error) {
	c := s.conn
	c.ciphertext = append(c.ciphertext[:0], c.unsent...)
	c.ciphertext = append(c.ciphertext, record...)
	c.unsent = c.ciphertext
	return len(record), c.flush()
}

// startTLS runs the handshake. The socket must still be in blocking mode.
func (c *conn) startTLS(config *tls.Config) error {
	timeout := syscall.NsecToTimeval(int64(HandshakeTimeout))
	if err := syscall.SetsockoptTimeval(c.fd, syscall.SOL_SOCKET, syscall.SO_RCVTIMEO, &timeout); err != nil {
		return err
	}
	c.tls = tls.Client(tlsSocket{conn: c}, config)
	if err := c.tls.Handshake(); err != nil {
		return fmt.Errorf("TLS handshake: %w", err)
	}
	return nil
}

// authenticate sends AUTH and waits for the reply. The socket must still be in blocking mode.
func (c *conn) authenticate(password string) error {
	if err := c.send(fmt.Appendf(nil, "*2\r\n$4\r\nAUTH\r\n$%d\r\n%s\r\n", len(password), password)); err != nil {
		return err
	}
	for filled := 0; filled < len(c.in); {
		n, err := c.receive(c.in[filled:])
		if err != nil {
			return fmt.Errorf("AUTH: %w", err)
		}
		filled += n
		if size, _, err := scanReply(c.in[:filled], 1, ""); size > 0 || err != nil {
			return err
		}
	}
	return errTooLong
}
