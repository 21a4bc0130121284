package client

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/reply"
)

// retryNode is how long a node that has not decided a call is left out of failovers. So an outage of all nodes costs
// few calls a round of them, and a new leader is found soon.
const retryNode = 100 * time.Millisecond

// attempt is what one node has made of a command.
type attempt struct {
	node  int
	reply any
	err   error // of go-redis

	// fallback says that reply is the answer of the node's failure mode, and that this node has applied nothing.
	fallback bool
	// unknown says that another node may have applied the command.
	unknown bool

	// shared says that other calls were in its pipeline.
	shared bool
	// skipped says that the node has not looked at the command, because an earlier one of its pipeline got CLUSTERDOWN.
	skipped bool
	// sharesFailure says that another call has the same error of the same connection, which the breaker counts once.
	sharesFailure bool
}

// markFallbacks asks a new connection to tell failure modes from decisions. An older server refuses, and is used
// without.
func markFallbacks(ctx context.Context, conn *redis.Conn) error {
	err := conn.Process(ctx, redis.NewCmd(ctx, "HELLO", 3, "FALLBACK"))
	if _, refused := errors.AsType[redis.Error](err); refused {
		return nil
	}
	return err
}

// sendAsIs is send without its fallback.
func (c *Client) sendAsIs(ctx context.Context, node int, args []any) attempt {
	a := c.nodes[node].send(ctx, args)
	a.node = node
	return a
}

// attemptOf reads what go-redis has returned for a command.
func attemptOf(value any, err error) attempt {
	a := attempt{reply: value, err: err}
	if errors.Is(a.err, redis.Nil) { // a null reply
		a.err = nil
	}
	if pair, _ := a.reply.([]any); len(pair) == 2 && reply.IsFallbackMark(pair[0]) {
		a.reply = pair[1]
		a.fallback = true
	}
	if err, ok := a.reply.(redis.Error); ok { // the arguments are wrong, on any node
		return attempt{err: err}
	}
	return a
}

// repeatable reports whether the command has certainly not been applied, for a reason that another node may not have.
func (a *attempt) repeatable() bool {
	if a.err == nil {
		return a.fallback
	}
	if kind := reply.KindOf(a.err); kind != reply.None {
		return kind.IsOutage() && kind != reply.Indeterminate
	}
	return unsent(a.err) && a.err != errNotSent // all nodes share an overload
}

// isReachable reports whether a node that has failed with this error is better than a dead one. Without a quorum it
// still counts and denies by failure modes, and a wrong password must not pass for an outage. So calls stay with it, and
// failover looks for a better one.
func isReachable(err error) bool { return reply.KindOf(err) == reply.ClusterDown || isAuthFailure(err) }

// decided reports whether the node could decide, if only that the command is wrong.
func (a *attempt) decided() bool {
	if kind := reply.KindOf(a.err); kind != reply.None {
		return !kind.IsOutage()
	}
	return a.err == nil && !a.fallback
}

// failover repeats a command on the other nodes until one decides or may have. Without a decision it returns the
// first answer of a node's failure mode, which knows more than this client's, or else that of a node that can be reached.
func (c *Client) failover(ctx context.Context, first attempt, args []any) attempt {
	began, best := time.Since(c.epoch), first
	c.failedAt[first.node].Store(int64(began))
	for ctx.Err() == nil {
		node := c.rested(began)
		if node < 0 {
			break
		}
		a := c.send(ctx, node, args)
		if a.decided() {
			return a
		}
		c.failedAt[node].Store(int64(time.Since(c.epoch)))
		switch {
		case a.repeatable():
			replied := isReachable(a.err) && unsent(best.err)
			if replied || (a.fallback && !best.fallback) {
				best = a
			}
		case !best.fallback:
			return a
		default:
			c.counts.unknown.Add(1)
			best.unknown = true
			return best
		}
	}
	return best
}

// rested returns the node whose last failure is the oldest, or −1 if all have failed within retryNode before now. So
// a node that hangs cannot hide the others.
func (c *Client) rested(now time.Duration) int {
	node, oldest := -1, int64(now-retryNode)
	for i := range c.failedAt {
		if at := c.failedAt[i].Load(); at < oldest {
			node, oldest = i, at
		}
	}
	return node
}
