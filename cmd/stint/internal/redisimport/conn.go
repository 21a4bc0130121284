package redisimport

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// conn sends pipelines to one server. It never retries, because only its caller knows what is safe to repeat: a
// SCAN cursor, for example, means nothing to a server that has restarted.
type conn struct {
	name    string // names the server in error messages
	nc      net.Conn
	timeout time.Duration
	r       *bufio.Reader
	out     resp.Writer
	queued  int
	replies []resp.Reply

	maxReceived, received int // limit and count of reply bytes for one pipeline; a limit of 0 means unlimited
}

var (
	// ErrClosed means that a server has closed the connection.
	ErrClosed = errors.New("has closed the connection")

	errOversized  = errors.New("the replies are too large")
	errRedirected = errors.New("no longer has some of its slots")
)

func newConn(name string, nc net.Conn, timeout time.Duration) *conn {
	c := &conn{name: name, nc: nc, timeout: timeout}
	c.r = bufio.NewReaderSize(c, 64<<10)
	return c
}

// Read implements io.Reader. The timeout applies to each read, not to the whole pipeline.
func (c *conn) Read(p []byte) (int, error) {
	if c.maxReceived > 0 && c.received > c.maxReceived {
		return 0, errOversized
	}
	_ = c.nc.SetReadDeadline(time.Now().Add(c.timeout))
	n, err := c.nc.Read(p)
	c.received += n
	return n, err
}

func (c *conn) close() { _ = c.nc.Close() }

// queue adds a command to the pipeline.
func (c *conn) queue(args ...string) { c.queueWithTail(nil, args...) }

// queueWithTail adds a command to the pipeline. The command consists of args followed by tail.
func (c *conn) queueWithTail(tail []string, args ...string) {
	c.out.Array(len(args) + len(tail))
	for _, word := range args {
		c.out.BulkString(word)
	}
	for _, word := range tail {
		c.out.BulkString(word)
	}
	c.queued++
}

// flush sends the pipeline and returns the replies, which are valid until the next call. Error replies are returned
// like other replies, unless they call for a retry (such as LOADING or MOVED). In that case flush closes the
// connection and returns a transientError.
func (c *conn) flush() ([]resp.Reply, error) {
	out, n := c.out.B, c.queued
	c.out.B, c.queued, c.received = out[:0], 0, 0
	clear(c.replies)
	c.replies = c.replies[:0]
	if n == 0 {
		return nil, nil
	}
	// Write concurrently, because a server may stop reading until its replies are read.
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_, _ = c.nc.Write(out) // if the write fails, readReplies fails too
	}()
	err := c.readReplies(n)
	if err != nil {
		c.close()
	}
	<-sent
	return c.replies, err
}

func (c *conn) readReplies(n int) error {
	for range n {
		r, err := resp.Read(c.r)
		switch {
		case errors.Is(err, resp.ErrNoRedis), errors.Is(err, errOversized):
			return fmt.Errorf("%s: %w", c.name, err)
		case errors.Is(err, os.ErrDeadlineExceeded):
			return transientError{fmt.Errorf("%s has not responded for %v (--timeout)", c.name, c.timeout)}
		case err != nil:
			return transientError{fmt.Errorf("%s %w: %w", c.name, ErrClosed, err)}
		}
		switch errorCode(r) {
		case "CLUSTERDOWN", "INDETERMINATE", "LOADING", "MASTERDOWN", "BUSY", "TRYAGAIN", "NOSCRIPT":
			return transientError{c.replyError(r)}
		case "MOVED", "ASK":
			return transientError{fmt.Errorf("%s %w", c.name, errRedirected)}
		}
		c.replies = append(c.replies, r)
	}
	return nil
}

// flushAndCheck is like flush, but fails if any reply is an error.
func (c *conn) flushAndCheck() ([]resp.Reply, error) {
	replies, err := c.flush()
	if err != nil {
		return nil, err
	}
	for _, r := range replies {
		if r.Kind == '-' {
			return nil, c.replyError(r)
		}
	}
	return replies, nil
}

// do runs one command. An error reply is returned as an error.
func (c *conn) do(args ...string) (resp.Reply, error) {
	c.queue(args...)
	replies, err := c.flushAndCheck()
	if err != nil {
		return resp.Reply{}, err
	}
	return replies[0], nil
}

// fetchInfo returns the fields of INFO. A heading, such as "# Keyspace", is a field without a value.
func (c *conn) fetchInfo(section ...string) (map[string]string, error) {
	r, err := c.do(append([]string{"INFO"}, section...)...)
	fields := map[string]string{}
	for line := range strings.Lines(r.Text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		fields[name] = value
	}
	return fields, err
}

// Refusal is an error reply from a server.
type Refusal struct{ Server, Reply string }

func (r Refusal) Error() string { return r.Server + " replies: " + r.Reply }

func (c *conn) replyError(r resp.Reply) error { return Refusal{c.name, r.Text} }

// isErrorReply reports whether err is a non-transient error reply from the server. The connection is still usable
// after such an error.
func isErrorReply(err error) bool {
	return errors.As(err, new(Refusal)) && !errors.As(err, new(transientError))
}

// errorCode returns the first word of an error, or "" for any other reply.
func errorCode(r resp.Reply) string {
	if r.Kind != '-' {
		return ""
	}
	word, _, _ := strings.Cut(r.Text, " ")
	return word
}

func parseIntOrZero(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

func formatInt[N int | int64](n N) string { return strconv.FormatInt(int64(n), 10) }

// roundTripMidpoint estimates when the server ran a pipeline that was sent at begin and whose replies have just
// arrived.
func roundTripMidpoint(begin time.Time) time.Time { return begin.Add(time.Since(begin) / 2) }
