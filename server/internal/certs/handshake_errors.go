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
		return "the client did not finish it in " + timeout.String()
	case errors.As(err, &plain):
		return "the client does not speak TLS, which this address wants: it has to connect with TLS, or to another address"
	case errors.As(err, &verify):
		return "the client's certificate is none that --tls-ca accepts"
	case errors.As(err, &op) && op.Op == "remote error":
		return "the client does not accept this server, most likely its certificate: it has to trust the authority that signed --tls-cert, and to use a name that is in it"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "the client left in the middle of it"
	case strings.Contains(err.Error(), "didn't provide a certificate"):
		return "the client shows no certificate, and --tls-ca demands one"
	}
	return "client and server do not agree"
}
