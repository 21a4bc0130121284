package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/reply"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// directServer is what the Direct method of an embedded server returns: see server/internal/direct.
type directServer interface {
	// Exec runs a command and appends its reply to dst in RESP2. After an error other than
	// that of ctx, the command was not run.
	Exec(ctx context.Context, dst []byte, args ...[]byte) ([]byte, error)

	// The fast path. After false nothing has happened, and the call needs Exec.
	Throttle(now time.Time, key string, capacity int64, rate string, cost int64) (limit.Result, bool)
	Limit(now time.Time, name, key string, cost int64) (policy.Decision, bool)
}

// directTransport reaches a server without a connection.
type directTransport struct {
	server directServer
	closed atomic.Bool
	epoch  time.Time
}

// now reads the monotonic clock alone, at half the cost of time.Now.
func (d *directTransport) now() time.Time { return d.epoch.Add(time.Since(d.epoch)) }

// directCall is the reusable memory of one direct call.
type directCall struct {
	q     question
	args  [][]byte
	text  []byte // of args
	reply []byte
}

var directCallPool = sync.Pool{New: func() any { return new(directCall) }}

// maxPooledBytes is the most text that a pooled exchange keeps, bytes.
const maxPooledBytes = 16 << 10

func (x *directCall) returnToPool() {
	x.args, x.text = x.args[:0], x.text[:0]
	if cap(x.text) <= maxPooledBytes {
		directCallPool.Put(x)
	}
}

// finishArg makes an argument of what has been appended to x.text.
func (x *directCall) finishArg(text []byte) {
	x.args, x.text = append(x.args, text[len(x.text):len(text):len(text)]), text
}

func (x *directCall) addStringArg(w string) { x.finishArg(append(x.text, w...)) }
func (x *directCall) addIntArg(n int64)     { x.finishArg(strconv.AppendInt(x.text, n, 10)) }

// costIfFastPath returns the cost of a call that may take the fast path: it has no other option,
// and nothing is wrong with the client.
func (c *Client) costIfFastPath(ctx context.Context, options []Option) (cost int64, ok bool) {
	if c.direct == nil || c.direct.closed.Load() || c.breaker.failing.Load() || ctx.Err() != nil {
		return 0, false
	}
	return costIfOnlyOption(options)
}

// runCheckDirect is ask. It allocates only for errors and leases.
func (c *Client) runCheckDirect(ctx context.Context, command string, spec *question, options []Option) (Result, error) {
	x := directCallPool.Get().(*directCall)
	defer x.returnToPool()
	q := &x.q
	spec.options = q.options[:0]
	*q = *spec
	q.applyOptions(options)
	q.sentAt = c.direct.now()
	x.addStringArg(command)
	if command == "LIMIT" {
		x.addStringArg(q.policy)
		x.addStringArg(q.key)
	} else {
		x.addStringArg(q.key)
		x.addIntArg(q.size)
		x.finishArg(q.appendRateOrPeriod(x.text))
	}
	if q.cost != 1 || len(q.options) > 0 {
		x.addIntArg(q.cost)
	}
	for _, w := range q.options {
		x.addStringArg(w)
	}
	if q.maxWait != 0 {
		x.addStringArg("MAXWAIT")
		x.finishArg(q.appendMaxWait(x.text))
	}
	if q.sharedOptions.withoutUnusedTTL(q.id != "").ttl != 0 {
		x.addStringArg("TTL")
		x.finishArg(appendDuration(x.text, q.ttl))
	}
	if q.address != "" {
		x.finishArg(append(x.text, unlessBlockedWord...))
		x.addStringArg(q.address)
	}
	trial, err := c.enterBreaker(ctx)
	if err == nil {
		var v serverHealth
		v, err = c.execDirect(ctx, c.timeout, x)
		c.breaker.recordOutcome(trial, v, err)
	}
	if err != nil {
		return c.applyFailureMode(q, err)
	}
	c.recordPolicyUse(q.policy)
	r, err := q.parseRawReply(x.reply)
	c.cacheBlockStateForCheck(q, &r)
	return c.counts.countResult(r, err)
}

// attemptDirect is try. A timeout of 0 leaves the bound to ctx.
func (c *Client) attemptDirect(ctx context.Context, timeout time.Duration, args []any) outcome {
	x := directCallPool.Get().(*directCall)
	defer x.returnToPool()
	x.q.sentAt = c.direct.now()
	for _, arg := range args {
		x.finishArg(fmt.Append(x.text, arg))
	}
	v, err := c.execDirect(ctx, timeout, x)
	if err != nil {
		interrupted := isTimeoutError(err) || errors.Is(err, context.Canceled)
		return outcome{err: err, health: v, unknown: interrupted || reply.KindOf(err) == reply.Indeterminate}
	}
	return outcome{reply: decodeRESP(x.reply), health: healthOK}
}

// execDirect runs x.args and sets x.reply. Its errors are those of do.
func (c *Client) execDirect(ctx context.Context, timeout time.Duration, x *directCall) (v serverHealth, err error) {
	v, limited := healthOK, ctx
	if timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	err = redis.ErrClosed
	if !c.direct.closed.Load() {
		x.reply, err = c.direct.server.Exec(limited, x.reply[:0], x.args...)
	}
	switch {
	case err == nil && len(x.reply) > 0 && x.reply[0] == '-':
		text := serverError(bytes.TrimSuffix(x.reply[1:], crlf))
		v, err = c.classifyErrorReply(text)
	case err == nil:
	case errors.Is(err, limited.Err()):
		// Without a Timeout the deadline is the caller's, which says nothing about the server.
		v, err = c.classifyError(ctx, err, min(time.Since(x.q.sentAt), timeout))
		if timeout == 0 {
			v = healthUnknown
		}
	default:
		c.counts.failed.Add(1)
		v, err = healthFailed, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return v, err
}

// execUncounted runs a command of the client's own, which Stats and the breaker do not see.
func (d *directTransport) execUncounted(ctx context.Context, args []string) (any, error) {
	x := directCallPool.Get().(*directCall)
	defer x.returnToPool()
	for _, w := range args {
		x.addStringArg(w)
	}
	encoded, err := d.server.Exec(ctx, nil, x.args...)
	switch {
	case err != nil || len(encoded) == 0:
		return nil, err
	case encoded[0] == '-':
		return nil, serverError(bytes.TrimSuffix(encoded[1:], crlf))
	}
	return decodeRESP(encoded), nil
}

// serverError is an error reply, and a redis.Error like those over a connection.
type serverError string

func (e serverError) Error() string { return string(e) }
func (serverError) RedisError()     {}
