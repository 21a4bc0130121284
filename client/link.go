package client

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/reply"
)

const (
	// maxBatchedArgument is the longest argument in a shared pipeline, bytes. One above the server's --max-argument closes
	// the connection, and that is at least this.
	maxBatchedArgument = 4096

	// batchingPause is for how long calls go alone after an error that spreads in a pipeline.
	batchingPause = 2 * time.Second

	// shortDeadline is the server's default --decision-timeout, for which a key of a silent shard holds up its pipeline.
	// A call that has no more time than that shares a round trip only if it would otherwise wait for a connection.
	shortDeadline = 500 * time.Millisecond
)

// link sends commands to one node, alone or in shared pipelines.
type link struct {
	redis   redis.UniversalClient
	own     *dialer // nil with Options.Redis, whose hooks expect each command with its own context
	timeout time.Duration
	epoch   time.Time

	checks    batcher
	followUps batcher // of allowed requests, which a flood of checks must not starve

	spareConns chan struct{} // a semaphore for the calls with a shortDeadline

	decidedAt   atomic.Int64 // when the node last decided a call, ns since epoch
	pausedUntil atomic.Int64 // see batchingPause, ns since epoch
}

func (c *Client) addLink(r redis.UniversalClient) {
	l := &link{redis: r, own: c.own, timeout: c.timeout, epoch: c.epoch}
	l.spareConns = make(chan struct{}, countSpareConns())
	l.checks.link = l
	l.followUps.link = l
	c.nodes = append(c.nodes, l)
}

// once is a command that go-redis does not repeat.
type once struct{ redis.Cmder }

func (once) NoRetry() bool { return true }

// send makes one attempt. ctx must have a deadline.
func (l *link) send(ctx context.Context, args []any) attempt {
	cmd := redis.NewCmd(ctx, args...)
	b := l.chooseBatcher(args)
	if b == nil {
		return l.sendAlone(ctx, cmd)
	}
	if deadline, _ := ctx.Deadline(); time.Until(deadline) <= shortDeadline {
		select {
		case l.spareConns <- struct{}{}:
			defer func() { <-l.spareConns }()
			return l.sendAlone(ctx, cmd)
		default:
		}
	}
	a := b.send(ctx, cmd)
	if a.skipped {
		return l.sendAlone(ctx, redis.NewCmd(ctx, args...))
	}
	return a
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

// sendBatch finishes calls with one round trip, which ends when the last of their callers gives up.
func (l *link) sendBatch(calls []*batchedCall) {
	last := slices.MaxFunc(calls, func(a, b *batchedCall) int { return a.deadline.Compare(b.deadline) })
	ctx, cancel := context.WithDeadline(context.Background(), last.deadline)
	defer cancel()
	pipe := l.redis.Pipeline()
	for _, call := range calls {
		_ = pipe.Process(ctx, once{call.cmd}) // it only queues
	}
	_, failure := pipe.Exec(ctx)
	var down, broken bool
	for _, call := range calls {
		value, err := call.cmd.Result()
		// go-redis gives the connection's error to the commands that had their replies, too. A cut reply is a nil slice.
		if fields, _ := value.([]any); fields != nil {
			err = nil
		}
		a := attemptOf(value, err)
		a.shared = len(calls) > 1
		l.noteAttempt(&a)
		switch {
		case reply.KindOf(a.err) == reply.ClusterDown:
			a.skipped = down
			down = true
		case a.err != nil && !reply.IsError(a.err):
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
// INDETERMINATE, although nothing was charged. A protocol error closes the connection.
func spreadsInPipeline(err error) bool {
	kind := reply.KindOf(err)
	return kind == reply.ClusterDown || kind == reply.Protocol || (kind == reply.Indeterminate && reply.IsLostShard(err))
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
