package client

import (
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

// ErrUnavailable means that the server made no decision. The error that wraps it gives the cause.
//
// Checks return it without a Mode, in mode Error, and in mode Policy if the server is overloaded. Calls without a
// failure mode, such as Lease and Usage, return it in every mode. Reservation.Settle and Reservation.Cancel instead
// queue their costs during an outage, and return nil.
var ErrUnavailable = errors.New("rate limiter unavailable")

// errCheckAfterClose does not wrap ErrUnavailable, because applications fail open on that error.
var errCheckAfterClose = fmt.Errorf("client: no check is possible after Close: %w", redis.ErrClosed)

// errOverloaded means that a call timed out while the server was still deciding other calls.
var errOverloaded = fmt.Errorf("%w: the server is overloaded: this call timed out while others got replies", ErrUnavailable)

// timeoutError is a timeout that is not attributed to overload. It reports how long the attempt waited, because the
// caller's deadline or a timeout of Options.Redis can end an attempt before Options.Timeout.
type timeoutError struct{ waited time.Duration }

func (e timeoutError) Error() string {
	if e.waited < time.Millisecond {
		return fmt.Sprintf("%v: no reply in time", ErrUnavailable)
	}
	return fmt.Sprintf("%v: no reply within %v", ErrUnavailable, e.waited.Truncate(time.Millisecond))
}

func (timeoutError) Unwrap() error { return ErrUnavailable }

// isTimeoutError reports whether err itself is a timeoutError. It does not unwrap err, because the error of an open
// circuit breaker can wrap an earlier call's timeout.
func isTimeoutError(err error) bool {
	_, ok := err.(timeoutError)
	return ok
}

// The client's failure mode does not hide these errors. Test for them with errors.Is, because they are wrapped with
// the server's message.
var (
	// ErrUnknownPolicy means that the server has no policy of that name, perhaps because it is misspelled or was
	// deleted. Your program must decide whether to allow the request.
	ErrUnknownPolicy = errors.New("the policy is unknown")
	// ErrOOM means that the server has reached its memory limit. This mainly affects new keys, because existing
	// keys may exceed that limit.
	ErrOOM = errors.New("the server's memory limit is reached")
	// ErrNoPermission: the server's ACL file denies the user this command or key. Other calls are not affected.
	// Require, and checks in mode Policy, also return it for a rejected password or certificate.
	ErrNoPermission = errors.New("the user has no permission")
	// ErrConflict means that the ID was already used for a request, lease or grant with a different amount, or for
	// a request that is already settled. Nothing was changed.
	ErrConflict = errors.New("the ID is in use")
	// ErrUnsupported: the server, a sidecar or a node of the cluster is too old for this call, or the server is
	// not stint. No failure mode applies.
	ErrUnsupported = errors.New("the server is too old")
)

// ErrNoReceipt means that a cost was not settled, because the ID is unknown, or its receipt or lease has expired.
// The request's original charge stays.
var ErrNoReceipt = errors.New("no receipt")

// replyError pairs an error reply from the server with a sentinel error for errors.Is.
type replyError struct{ is, reply error }

func (e *replyError) Error() string   { return e.reply.Error() }
func (e *replyError) Unwrap() []error { return []error{e.is, e.reply} }

// asNoPermission converts an authentication failure into an error that wraps ErrNoPermission instead of
// ErrUnavailable.
func asNoPermission(err error) error { return &replyError{ErrNoPermission, errors.New(err.Error())} }
