package client

import (
	"context"
	"time"

	"github.com/stint-dev/stint/client/internal/conn"
	"github.com/stint-dev/stint/client/internal/reply"
)

// nodeCooldown is how long a node that has not decided a call is left out of failovers. So an outage of all nodes costs
// few calls a round of them, and a new leader is found soon.
const nodeCooldown = 100 * time.Millisecond

// sendAsIs is send without its fallback.
func (c *Client) sendAsIs(ctx context.Context, node int, args []any) conn.Attempt {
	a := c.nodes[node].Send(ctx, args)
	a.Node = node
	return a
}

// isReachable reports whether a node that has failed with this error is better than a dead one. Without a quorum it
// still counts and denies by failure modes, and a wrong password must not pass for an outage. So calls stay with it, and
// failover looks for a better one.
func isReachable(err error) bool {
	return reply.KindOf(err) == reply.ClusterDown || conn.IsAuthFailure(err)
}

// failover repeats a command on the other nodes until one decides or may have. Without a decision it returns the
// first answer of a node's failure mode, which knows more than this client's, or else that of a node that can be reached.
func (c *Client) failover(ctx context.Context, first conn.Attempt, args []any) conn.Attempt {
	began, best := time.Since(c.epoch), first
	c.failedAt[first.Node].Store(int64(began))
	for ctx.Err() == nil {
		node := c.pickFailoverNode(began)
		if node < 0 {
			break
		}
		a := c.send(ctx, node, args)
		if a.Decided() {
			return a
		}
		c.failedAt[node].Store(int64(time.Since(c.epoch)))
		switch {
		case a.Repeatable():
			replied := isReachable(a.Err) && conn.IsUnsent(best.Err)
			if replied || (a.Fallback && !best.Fallback) {
				best = a
			}
		case !best.Fallback:
			return a
		default:
			c.counts.unknown.Add(1)
			best.Unknown = true
			return best
		}
	}
	return best
}

// pickFailoverNode returns the node whose last failure is the oldest, or −1 if all have failed within nodeCooldown before now. So
// a node that hangs cannot hide the others.
func (c *Client) pickFailoverNode(now time.Duration) int {
	node, oldest := -1, int64(now-nodeCooldown)
	for i := range c.failedAt {
		if at := c.failedAt[i].Load(); at < oldest {
			node, oldest = i, at
		}
	}
	return node
}
