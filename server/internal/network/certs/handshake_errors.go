package certs

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"time"
)

// WhyHandshake explains the error of a handshake: what went wrong, and who can fix it.
func WhyHandshake(err error, timeout time.Duration) string {
	var (
		plain  tls.RecordHeaderError
		verify *tls.CertificateVerificationError
		op     *net.OpError
	)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return "the client did not finish the handshake in " + timeout.String()
	case errors.As(err, &plain):
		return "the client does not speak TLS, which this address requires: enable TLS in the client, or use another address"
	case errors.As(err, &verify):
		return "the client's certificate failed verification against --tls-ca"
	case errors.As(err, &op) && op.Op == "remote error":
		return "the client does not accept this server, most likely its certificate: the client must trust the CA that signed --tls-cert, and use a host name listed in that certificate"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "the client disconnected during the handshake"
	case strings.Contains(err.Error(), "didn't provide a certificate"):
		return "the client sent no certificate, but --tls-ca requires one"
	}
	return "client and server could not negotiate a TLS connection"
}
