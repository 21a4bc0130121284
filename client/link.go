package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/engine/store"
)

const (
	// maxBatchedArgument is the longest argument in a shared pipeline, bytes. One above the server's --max-argument closes
	// the connection, and that is at least this.
	maxBatchedArgument = 4096

	// batchingPause is for how long calls go alone after an error that spreads in a pipeline.
	batchingPause = 2 * time.Second
)

// link sends commands to one node, alone or in shared pipelines.
type link struct {
	redis   redis.UniversalClient
	own     *dialer // nil with Options.Redis, whose hooks expect each command with its own context
	timeout time.Duration
	epoch   time.Time

	checks    batcher
	followUps batcher // of allowed requests, which a flood of checks must not starve

	decidedAt   atomic.Int64 // when the node last decided a call, ns since epoch
	pausedUntil atomic.Int64 // see batchingPause, ns since epoch
}

func (c *Client) addLink(r redis.UniversalClient) {
	l := &link{redis: r, own: c.own, timeout: c.timeout, epoch: c.epoch}
	l.checks.link = l
	l.followUps.link = l
	c.nodes = append(c.nodes, l)
}

// once is a command that go-redis does not repeat.
type once struct{ redis.Cmder }

func (once) NoRetry() bool { return true }

// send makes one attempt. ctx must have a deadline.
func (l *link) send(ctx context.Context, args []any) attempt {
	if b := l.chooseBatcher(args); b != nil {
		a := b.send(ctx, redis.NewCmd(ctx, args...))
		if !a.skipped {
			return a
		}
	}
	return l.sendAlone(ctx, redis.NewCmd(ctx, args...))
}

// chooseBatcher returns nil for a command that goes alone, such as GRANT, whose wait for the disk would delay others.
func (l *link) chooseBatcher(args []any) *batcher {
	if l.own == nil || int64(time.Since(l.epoch)) < l.pausedUntil.Load() {
		return nil
	}
	for _, arg := range args {
		if text, _ := arg.(string); len(text) > maxBatchedArgument {
			return nil
		}
	}
	switch args[0] {
	case "LIMIT", "LIMITALL", "CHECK", "THROTTLE", "LEAK", "WINDOW", "ACQUIRE":
		return &l.checks
	case "SETTLE", "RENEW", "RELEASE", "REFUND":
		return &l.followUps
	}
	return nil
}

func (l *link) sendAlone(ctx context.Context, cmd *redis.Cmd) attempt {
	err := l.redis.Process(ctx, once{cmd})
	a := attemptOf(cmd.Val(), err)
	l.noteAttempt(&a)
	l.replaceLateConnection(err)
	return a
}

// sendBatch finishes calls with one round trip.
func (l *link) sendBatch(calls []*batchedCall) {
	ctx, cancel := context.WithTimeout(context.Background(), l.timeout)
	defer cancel()
	pipe := l.redis.Pipeline()
	for _, call := range calls {
		_ = pipe.Process(ctx, once{call.cmd}) // it only queues
	}
	_, failure := pipe.Exec(ctx)
	var down, broken bool
	for _, call := range calls {
		reply, err := call.cmd.Result()
		if reply != nil { // go-redis gives the connection's error to the commands that had their replies, too
			err = nil
		}
		a := attemptOf(reply, err)
		l.noteAttempt(&a)
		switch {
		case repliedWith(a.err, "CLUSTERDOWN"):
			a.skipped = down
			down = true
		case a.err != nil && !isReply(a.err):
			a.sharesFailure = broken
			broken = true
		}
		call.finish(a)
	}
	l.replaceLateConnection(failure)
}

func (l *link) noteAttempt(a *attempt) {
	now := time.Since(l.epoch)
	if a.decided() {
		l.decidedAt.Store(int64(now))
	}
	if spreadsInPipeline(a.err) {
		l.pausedUntil.Store(int64(now + batchingPause))
	}
}

// spreadsInPipeline reports whether an error shows that a command may fare worse in a pipeline than alone. After
// CLUSTERDOWN, the server applies no failure mode to the rest of a pipeline. Beside a command that ran, a lost shard is
// INDETERMINATE, so the request's other limits cannot be charged by CHECK. A protocol error closes the connection.
func spreadsInPipeline(err error) bool {
	reply, replied := errors.AsType[redis.Error](err)
	if !replied {
		return false
	}
	text := reply.Error()
	return beginsWith(text, "CLUSTERDOWN", "ERR Protocol error") || store.ParseReply(text).Cause == store.CauseSomeKeys
}

func (l *link) replaceLateConnection(err error) {
	if l.own != nil && isTimeout(err) {
		l.own.greet(l.redis)
	}
}

// decidedDuring reports whether the node has decided other calls during a wait that ends now. The first tenth is left
// out, because the calls that are under way when a node freezes have seen its last replies.
func (l *link) decidedDuring(wait time.Duration) bool {
	silence := time.Since(l.epoch) - time.Duration(l.decidedAt.Load())
	return silence < wait-wait/10
}

func (l *link) close() error {
	err := l.redis.Close()
	l.checks.close()
	l.followUps.close()
	return err
}
