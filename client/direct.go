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

// caller is what the Direct method of an embedded server returns: see server/internal/direct.
type caller interface {
	// Exec runs a command and appends its reply to dst in RESP2. After an error other than
	// that of ctx, the command was not run.
	Exec(ctx context.Context, dst []byte, args ...[]byte) ([]byte, error)

	// The fast path. After false nothing has happened, and the call needs Exec.
	Throttle(now time.Time, key string, capacity int64, rate string, cost int64) (limit.Result, bool)
	Limit(now time.Time, name, key string, cost int64) (policy.Decision, bool)
}

// direct reaches a server without a connection.
type direct struct {
	server caller
	closed atomic.Bool
	epoch  time.Time
}

// now reads the monotonic clock alone, at half the cost of time.Now.
func (d *direct) now() time.Time { return d.epoch.Add(time.Since(d.epoch)) }

// exchange is the reusable memory of one direct call.
type exchange struct {
	q     question
	args  [][]byte
	text  []byte // of args
	reply []byte
}

var exchanges = sync.Pool{New: func() any { return new(exchange) }}

// maxKept is the most text that a pooled exchange keeps, bytes.
const maxKept = 16 << 10

func (x *exchange) free() {
	x.args, x.text = x.args[:0], x.text[:0]
	if cap(x.text) <= maxKept {
		exchanges.Put(x)
	}
}

// add makes an argument of what has been appended to x.text.
func (x *exchange) add(text []byte) {
	x.args, x.text = append(x.args, text[len(x.text):len(text):len(text)]), text
}

func (x *exchange) word(w string)  { x.add(append(x.text, w...)) }
func (x *exchange) number(n int64) { x.add(strconv.AppendInt(x.text, n, 10)) }

// plainCost returns the cost of a call that may take the fast path: it has no other option,
// and nothing is wrong with the client.
func (c *Client) plainCost(ctx context.Context, options []Option) (cost int64, ok bool) {
	if c.direct == nil || c.direct.closed.Load() || c.breaker.failing.Load() || ctx.Err() != nil {
		return 0, false
	}
	return onlyCost(options)
}

// askDirect is ask. It allocates only for errors and leases.
func (c *Client) askDirect(ctx context.Context, command string, asked *question, options []Option) (Result, error) {
	x := exchanges.Get().(*exchange)
	defer x.free()
	q := &x.q
	asked.options = q.options[:0]
	*q = *asked
	q.apply(options)
	q.asked = c.direct.now()
	x.word(command)
	if command == "LIMIT" {
		x.word(q.policy)
		x.word(q.key)
	} else {
		x.word(q.key)
		x.number(q.size)
		x.add(q.appendPace(x.text))
	}
	if q.cost != 1 || len(q.options) > 0 {
		x.number(q.cost)
	}
	for _, w := range q.options {
		x.word(w)
	}
	if q.maxWait != 0 {
		x.word("MAXWAIT")
		x.add(q.appendMaxWait(x.text))
	}
	if q.terms.sent(q.id != "").ttl != 0 {
		x.word("TTL")
		x.add(appendPeriod(x.text, q.ttl))
	}
	if q.address != "" {
		x.add(append(x.text, unlessBlockedWord...))
		x.word(q.address)
	}
	trial, err := c.enter(ctx)
	if err == nil {
		var v verdict
		v, err = c.exec(ctx, c.timeout, x)
		c.breaker.leave(trial, v, err)
	}
	if err != nil {
		return c.answer(q, err)
	}
	c.notePolicy(q.policy)
	r, err := q.scan(x.reply)
	c.noteReply(q, &r)
	return c.counts.decided(r, err)
}

// tryDirect is try. A timeout of 0 leaves the bound to ctx.
func (c *Client) tryDirect(ctx context.Context, timeout time.Duration, args []any) outcome {
	x := exchanges.Get().(*exchange)
	defer x.free()
	x.q.asked = c.direct.now()
	for _, arg := range args {
		x.add(fmt.Append(x.text, arg))
	}
	v, err := c.exec(ctx, timeout, x)
	if err != nil {
		interrupted := isLate(err) || errors.Is(err, context.Canceled)
		return outcome{err: err, verdict: v, unknown: interrupted || reply.KindOf(err) == reply.Indeterminate}
	}
	return outcome{reply: decode(x.reply), verdict: fine}
}

// exec runs x.args and sets x.reply. Its errors are those of do.
func (c *Client) exec(ctx context.Context, timeout time.Duration, x *exchange) (v verdict, err error) {
	v, limited := fine, ctx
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
		v, err = c.judgeReply(text)
	case err == nil:
	case errors.Is(err, limited.Err()):
		// Without a Timeout the deadline is the caller's, which says nothing about the server.
		v, err = c.judge(ctx, err, min(time.Since(x.q.asked), timeout))
		if timeout == 0 {
			v = neither
		}
	default:
		c.counts.failed.Add(1)
		v, err = failed, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return v, err
}

// execWords runs a command of the client's own, which Stats and the breaker do not see.
func (d *direct) execWords(ctx context.Context, words []string) (any, error) {
	x := exchanges.Get().(*exchange)
	defer x.free()
	for _, w := range words {
		x.word(w)
	}
	encoded, err := d.server.Exec(ctx, nil, x.args...)
	switch {
	case err != nil || len(encoded) == 0:
		return nil, err
	case encoded[0] == '-':
		return nil, serverError(bytes.TrimSuffix(encoded[1:], crlf))
	}
	return decode(encoded), nil
}

// serverError is an error reply, and a redis.Error like those over a connection.
type serverError string

func (e serverError) Error() string { return string(e) }
func (serverError) RedisError()     {}
