package conn

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/reply"
)

// ErrNotSent means that a call left the batch queue without being sent, because it waited too long or its context
// ended.
var ErrNotSent = fmt.Errorf("not sent: %w", context.DeadlineExceeded)

// IsUnsent reports whether err occurred before any part of the command was sent.
func IsUnsent(err error) bool {
	var network *net.OpError
	return (errors.As(err, &network) && network.Op == "dial") || errors.Is(err, redis.ErrClosed) || err == ErrNotSent ||
		errors.Is(err, redis.ErrPoolTimeout) || errors.Is(err, redis.ErrPoolExhausted)
}

// MayBeApplied reports whether the server may have run a command that ended with err, which is an Attempt.Err.
func MayBeApplied(err error) bool {
	if kind := reply.KindOf(err); kind != reply.None {
		return kind == reply.Indeterminate
	}
	return err != nil && !IsUnsent(err)
}

// IsTimeout reports whether err is a timeout, including a timeout while waiting for a pooled connection.
func IsTimeout(err error) bool {
	if network, ok := errors.AsType[net.Error](err); ok && network.Timeout() {
		return true
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, redis.ErrPoolTimeout)
}

// IsAuthFailure reports whether a password or a certificate was rejected, or only one side speaks TLS.
func IsAuthFailure(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, plain := errors.AsType[tls.RecordHeaderError](err)
	_, connRejected := errors.AsType[connRejectedError](err)
	return untrusted || plain || connRejected || isTLSAlert(err) || reply.KindOf(err) == reply.Unauthorized
}

// isTLSAlert reports whether err is a TLS alert from the server, for example about a missing client certificate.
func isTLSAlert(err error) bool {
	network, ok := errors.AsType[*net.OpError](err)
	return ok && (network.Op == "remote error" || isTLSAlert(network.Err))
}
