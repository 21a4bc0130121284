package conn

import (
	"context"
	"net"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/reply"
)

// connRejectedError is the reply that a server sends before closing a connection, because it requires TLS or is in
// protected mode.
type connRejectedError string

func (e connRejectedError) Error() string { return string(e) }

// helloHook turns a server's rejection of a new connection into a dial error. go-redis assumes that any error reply
// to HELLO comes from an old Redis and ignores it, so the call would see only a closed connection, which looks like
// an outage.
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

// enableFallbackMarks asks the server to mark the replies on this connection that come from a failure mode. A
// rejection is ignored, because the first call reports more clearly that the server is not stint.
func enableFallbackMarks(ctx context.Context, conn *redis.Conn) error {
	err := conn.Process(ctx, redis.NewCmd(ctx, "HELLO", 3, "FALLBACK"))
	if reply.IsError(err) {
		return nil
	}
	return err
}
