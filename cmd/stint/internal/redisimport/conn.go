package redisimport

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/respclient"
	"github.com/stint-dev/stint/server/resp"
)

// conn is a client whose errors name the server, and say whether a retry can help.
type conn struct {
	*respclient.Client
	name    string
	replies []resp.Reply
}

var (
	// ErrClosed means that a server has closed the connection.
	ErrClosed = errors.New("has closed the connection")

	errRedirected = errors.New("no longer has some of its slots")
)

func newConn(name string, nc net.Conn, timeout time.Duration) *conn {
	c := &conn{Client: respclient.New(nc), name: name}
	c.IdleTimeout = timeout
	return c
}

func (c *conn) close() { _ = c.Conn.Close() }

// flush sends the pipeline and returns the replies, which are valid until the next call. Error replies are returned
// like other replies, unless they call for a retry (such as LOADING or MOVED). In that case flush closes the
// connection and returns a transientError.
func (c *conn) flush() (_ []resp.Reply, err error) {
	clear(c.replies)
	c.replies, err = c.Flush(c.replies[:0], func(r resp.Reply, readErr error) error {
		err := c.classifyFailure(r, readErr)
		if err != nil {
			c.close()
		}
		return err
	})
	return c.replies, err
}

// classifyFailure returns the error with which a read ends the pipeline, or nil.
func (c *conn) classifyFailure(r resp.Reply, err error) error {
	switch {
	case errors.Is(err, resp.ErrNoRedis), errors.Is(err, respclient.ErrOversized):
		return fmt.Errorf("%s: %w", c.name, err)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return transientError{fmt.Errorf("%s has not responded for %v (--timeout)", c.name, c.IdleTimeout)}
	case err != nil:
		return transientError{fmt.Errorf("%s %w: %w", c.name, ErrClosed, err)}
	}
	switch errorCode(r) {
	case "CLUSTERDOWN", "INDETERMINATE", "LOADING", "MASTERDOWN", "BUSY", "TRYAGAIN", "NOSCRIPT":
		return transientError{c.replyError(r)}
	case "MOVED", "ASK":
		return transientError{fmt.Errorf("%s %w", c.name, errRedirected)}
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
	c.Queue(args...)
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
