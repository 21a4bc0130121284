package conn

import (
	"context"
	"errors"
	"net"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/reply"
)

// connRejectedError is the reply of a server that wants TLS or is in protected mode, and then closes the connection.
type connRejectedError string

func (e connRejectedError) Error() string { return string(e) }

// helloHook keeps that reply. go-redis takes any error reply to HELLO for an old Redis and goes on, so the call would
// see only a closed connection, which looks like an outage.
type helloHook struct{}

func (helloHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		isRejected := err != nil && (reply.KindOf(err) == reply.NeedsTLS || reply.IsProtectedMode(err))
		if isRejected && cmd.Name() == "hello" {
			return wrappedError{&net.OpError{Op: "dial", Err: connRejectedError(err.Error())}}
		}
		return err
	}
}

func (helloHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (helloHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// enableFallbackMarks asks a new connection to tell failure modes from decisions. An older server refuses, and is used
// without.
func enableFallbackMarks(ctx context.Context, conn *redis.Conn) error {
	err := conn.Process(ctx, redis.NewCmd(ctx, "HELLO", 3, "FALLBACK"))
	if _, refused := errors.AsType[redis.Error](err); refused {
		return nil
	}
	return err
}
