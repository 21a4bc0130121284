package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stint-dev/stint/client/internal/conn"
	"github.com/stint-dev/stint/client/internal/reply"
)

// serverHealth is what the outcome of a call shows about the server. It is the input of the circuit breaker.
type serverHealth uint8

const (
	healthUnknown serverHealth = iota // no evidence either way, as when the caller gave up
	healthOK                          // the server is making decisions
	healthFailed
)

// classifyError counts an error of go-redis in Stats, and returns the server's health and the error for the caller.
// took is the duration of the call.
func (c *Client) classifyError(ctx context.Context, err error, took time.Duration) (serverHealth, error) {
	if reply.IsError(err) {
		return c.classifyErrorReply(err)
	}
	if !conn.IsUnsent(err) {
		c.counts.unknown.Add(1)
	}
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		c.counts.canceled.Add(1)
		return healthUnknown, ctx.Err()
	case conn.IsTimeout(err):
		c.counts.late.Add(1)
		if took < c.minFailureWait {
			// The caller's deadline was too short to blame the timeout on the server.
			return healthUnknown, timeoutError{took}
		}
		return healthFailed, timeoutError{took}
	}
	c.counts.failed.Add(1)
	return healthFailed, fmt.Errorf("%w: %w", ErrUnavailable, err)
}

// classifyErrorReply implements classifyError for an error reply from the server.
func (c *Client) classifyErrorReply(err error) (serverHealth, error) {
	kind := reply.KindOf(err)
	if kind.IsOutage() {
		c.counts.failed.Add(1)
		if kind == reply.Indeterminate {
			c.counts.unknown.Add(1)
		}
		if reply.IsLostShard(err) { // only one shard is down; opening the breaker would also stop checks on the others
			return healthOK, fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		return healthFailed, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	switch kind {
	case reply.IDUsed, reply.IDSettled, reply.CostFinal, reply.LeaseCost:
		return healthOK, &replyError{ErrConflict, err}
	case reply.TooOld:
		err = &replyError{ErrUnsupported, err}
	case reply.OutOfMemory:
		err = &replyError{ErrOOM, err}
	case reply.NoPermission:
		err = &replyError{ErrNoPermission, err}
	case reply.UnknownPolicy:
		err = &replyError{ErrUnknownPolicy, err}
	}
	c.counts.invalid.Add(1)
	return healthOK, err
}
