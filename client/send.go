package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/conn"
	"github.com/stint-dev/stint/client/internal/reply"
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
		if c.at.CompareAndSwap(at, uint32(a.Node)) {
			at = uint32(a.Node)
		}
	}
	if a.Err == nil {
		return outcome{reply: a.Reply, verdict: fine, unknown: a.Unknown}
	}
	took := time.Since(began)
	v, err := c.judge(ctx, a.Err, min(took, timeout))
	if isLate(err) && c.nodes[a.Node].DecidedDuring(took) {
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

// tryPipeline is try for idempotent commands in the background. They go to one node, modulo the number of nodes, and
// only ctx bounds them.
func (c *Client) tryPipeline(ctx context.Context, node uint32, commands [][]any) []outcome {
	outcomes := make([]outcome, len(commands))
	if c.direct != nil { // concurrent calls share a commit, as those of a pipeline do
		runAll(len(commands), func(i int) {
			outcomes[i] = c.tryDirect(ctx, 0, commands[i])
			if errors.Is(outcomes[i].err, context.Canceled) { // by Close
				outcomes[i].err = errClosed
			}
		})
		return outcomes
	}
	pipe := c.nodes[node%uint32(len(c.nodes))].Pipeline()
	sent := make([]*redis.Cmd, len(commands))
	for i, args := range commands {
		sent[i] = pipe.Do(ctx, args...)
	}
	_, failure := pipe.Exec(ctx)
	for i, cmd := range sent {
		a := conn.AttemptOf(cmd.Val(), cmd.Err())
		if a.Reply == nil && a.Err == nil { // a hook has ended the pipeline
			a.Err = failure
		}
		o := outcome{reply: a.Reply, unknown: conn.MayBeApplied(a.Err)}
		if reply.IsError(a.Err) {
			_, o.err = c.judgeReply(a.Err)
		} else if a.Err != nil {
			o.err = fmt.Errorf("%w: %w", ErrUnavailable, a.Err)
		}
		outcomes[i] = o
	}
	return outcomes
}

// sendUncounted makes one attempt that is no call for Stats or the breaker.
func (c *Client) sendUncounted(ctx context.Context, words ...string) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, max(c.timeout, learnTimeout))
	defer cancel()
	if c.direct != nil {
		return c.direct.execWords(ctx, words)
	}
	a := c.send(ctx, int(c.at.Load())%len(c.nodes), argsOf(words))
	return a.Reply, a.Err
}

func argsOf(words []string) []any {
	args := make([]any, len(words))
	for i, word := range words {
		args[i] = word
	}
	return args
}
