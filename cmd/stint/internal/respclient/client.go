// Package respclient is the blocking Redis protocol client of the subcommands. Its callers dial, decide what to
// retry, and word the errors.
package respclient

import (
	"bufio"
	"errors"
	"net"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// ErrOversized means that the replies to a pipeline exceed MaxReceived.
var ErrOversized = errors.New("the replies are too large")

// Client sends pipelines to one server, one at a time. It never retries, because only its caller knows what is safe
// to repeat: a SCAN cursor, for example, means nothing to a server that has restarted.
type Client struct {
	Conn        net.Conn
	IdleTimeout time.Duration // how long the server may be silent; if 0, the deadline of Conn applies
	MaxReceived int           // limit of reply bytes for one pipeline; 0 means unlimited
	WriteErr    error         // why the last pipeline was not written completely

	r                *bufio.Reader
	out              resp.Writer
	queued, received int
}

// New returns a client that uses nc.
func New(nc net.Conn) *Client {
	c := &Client{Conn: nc}
	c.r = bufio.NewReaderSize((*boundedReader)(c), 64<<10)
	return c
}

// boundedReader reads from a client's connection, within its IdleTimeout and MaxReceived.
type boundedReader Client

func (c *boundedReader) Read(p []byte) (int, error) {
	if c.MaxReceived > 0 && c.received > c.MaxReceived {
		return 0, ErrOversized
	}
	if c.IdleTimeout > 0 {
		_ = c.Conn.SetReadDeadline(time.Now().Add(c.IdleTimeout))
	}
	n, err := c.Conn.Read(p)
	c.received += n
	return n, err
}

// Queue adds a command to the pipeline.
func (c *Client) Queue(args ...string) { c.QueueWithTail(nil, args...) }

// QueueWithTail adds a command to the pipeline. The command consists of args followed by tail.
func (c *Client) QueueWithTail(tail []string, args ...string) {
	c.out.Array(len(args) + len(tail))
	for _, word := range args {
		c.out.BulkString(word)
	}
	for _, word := range tail {
		c.out.BulkString(word)
	}
	c.queued++
}

// Flush sends the pipeline and appends its replies to dst. It passes the result of each read to check, and stops at
// the first error that check returns. Flush always waits for the write to end, so if Conn has no write deadline,
// check must close Conn before it returns an error.
func (c *Client) Flush(dst []resp.Reply, check func(resp.Reply, error) error) ([]resp.Reply, error) {
	out, n := c.out.B, c.queued
	c.out.B, c.queued, c.received = out[:0], 0, 0
	if n == 0 {
		return dst, nil
	}
	// Write concurrently, because a server may stop reading until its replies are read. Read even if the write
	// fails, because a server that rejects a client sends the reason before it closes the connection.
	written := make(chan error)
	go func() {
		_, err := c.Conn.Write(out)
		written <- err
	}()
	defer func() { c.WriteErr = <-written }()
	for range n {
		r, err := resp.Read(c.r)
		if err := check(r, err); err != nil {
			return dst, err
		}
		dst = append(dst, r)
	}
	return dst, nil
}
