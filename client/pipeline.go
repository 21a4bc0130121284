package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/conn"
	"github.com/stint-dev/stint/client/internal/reply"
)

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
