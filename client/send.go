package client

import (
	"context"
	"time"

	"github.com/stint-dev/stint/client/internal/conn"
)

// do runs one command and returns its reply. An error wraps ErrUnavailable if the mode
// may answer instead. Others are the context's or the server's.
func (c *Client) do(ctx context.Context, args ...any) (reply any, err error) {
	trial, err := c.enter(ctx)
	if err != nil {
		return nil, err
	}
	v := neither // stays so if a hook panics
	defer func() { c.breaker.leave(trial, v, err) }()
	o := c.try(ctx, args)
	v = o.verdict
	return o.reply, o.err
}

// enter returns an error if a call is not to be sent. Otherwise the call must leave the breaker.
func (c *Client) enter(ctx context.Context) (trial bool, err error) {
	if err := c.checkSendable(ctx); err != nil {
		return false, err
	}
	if trial, err = c.breaker.enter(); err != nil {
		c.counts.skipped.Add(1)
	}
	return trial, err
}

// checkSendable returns an error if ctx has ended or there is no server.
func (c *Client) checkSendable(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if len(c.nodes) == 0 && c.direct == nil {
		return errAlone
	}
	return nil
}

// try is one attempt within Timeout, whatever the breaker says. Its errors are those of do.
func (c *Client) try(ctx context.Context, args []any) outcome {
	return c.tryWithin(ctx, c.timeout, args)
}

func (c *Client) tryWithin(ctx context.Context, timeout time.Duration, args []any) outcome {
	if c.direct != nil {
		return c.tryDirect(ctx, timeout, args)
	}
	began, at := time.Now(), c.at.Load()
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	a := c.send(limited, int(at)%len(c.nodes), args)
	if len(c.nodes) > 1 && a.Repeatable() {
		a = c.failover(limited, a, args)
		if c.at.CompareAndSwap(at, uint32(a.node)) {
			at = uint32(a.node)
		}
	}
	if a.Err == nil {
		return outcome{reply: a.Reply, verdict: fine, unknown: a.unknown}
	}
	took := time.Since(began)
	v, err := c.judge(ctx, a.Err, min(took, timeout))
	if isLate(err) && c.nodes[a.node].DecidedDuring(took) {
		v = neither
		err = errOverloaded
	}
	if a.Err == conn.ErrNotSent {
		v = neither
	}
	stays := isReachable(err) && a.Repeatable()
	if v == failed && !stays {
		// Of all calls that fail on this node now, the first moves on to the next node.
		c.at.CompareAndSwap(at, at+1)
	}
	if a.SharesFailure {
		v = neither
	}
	return outcome{err: err, verdict: v, unknown: conn.MayBeApplied(a.Err), shared: a.Shared}
}
