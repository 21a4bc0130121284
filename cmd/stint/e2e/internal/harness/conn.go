//go:build unix

package harness

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

// Operator is the machine from which a test inspects and administers nodes. No fault should name it.
const Operator = "operator"

const dialTimeout = time.Second

// Conn is a plain Redis client: it sends one pipeline at a time, and nothing twice. It connects when it needs to.
type Conn struct {
	addr string
	dial func(ctx context.Context, network, addr string) (net.Conn, error)
	c    net.Conn
	r    *bufio.Reader
}

// Conn returns a client of addr on the machine with the name from.
func (c *Cluster) Conn(from, addr string) *Conn { return &Conn{addr: addr, dial: c.Dialer(from)} }

// Addr returns the address that the client connects to.
func (c *Conn) Addr() string { return c.addr }

// ReplyError is an error reply.
type ReplyError string

func (e ReplyError) Error() string { return string(e) }

// Code returns the first word, such as CLUSTERDOWN.
func (e ReplyError) Code() string { code, _, _ := strings.Cut(string(e), " "); return code }

// Outcome is what a client knows about the effect of a command.
type Outcome int

// The outcomes.
const (
	Decided    Outcome = iota // the reply tells the effect
	NotApplied                // it has had no effect, and never will
	Unknown                   // it may have had its effect, or may still have it
)

func (o Outcome) String() string { return [...]string{"decided", "not applied", "unknown"}[o] }

// OutcomeOf returns what an error of a Conn, or nil, says about a command.
func OutcomeOf(err error) Outcome {
	reply, replied := errors.AsType[ReplyError](err)
	op, _ := errors.AsType[*net.OpError](err)
	switch {
	case replied && reply.Code() == "CLUSTERDOWN", op != nil && op.Op == "dial":
		return NotApplied
	case err == nil, replied && reply.Code() != "INDETERMINATE":
		return Decided
	}
	return Unknown
}

// Do sends one command and returns its reply. An error reply is returned as a ReplyError.
func (c *Conn) Do(timeout time.Duration, args ...string) (any, error) {
	if err := c.Send(timeout, args); err != nil {
		return nil, err
	}
	replies, err := c.Receive(1)
	if err != nil {
		return nil, err
	}
	if e, ok := replies[0].(ReplyError); ok {
		return nil, e
	}
	return replies[0], nil
}

// Send sends a pipeline. The timeout bounds that and the following Receive.
func (c *Conn) Send(timeout time.Duration, commands ...[]string) error {
	if c.c == nil {
		ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
		defer cancel()
		nc, err := c.dial(ctx, "tcp", c.addr)
		if err != nil {
			return err
		}
		c.c, c.r = nc, bufio.NewReader(nc)
	}
	_ = c.c.SetDeadline(time.Now().Add(timeout))
	var text []byte
	for _, args := range commands {
		text = fmt.Appendf(text, "*%d\r\n", len(args))
		for _, a := range args {
			text = fmt.Appendf(text, "$%d\r\n%s\r\n", len(a), a)
		}
	}
	_, err := c.c.Write(text)
	if err != nil {
		c.Close()
	}
	return err
}

// Receive reads n replies of RESP2: each a string, an int64, a ReplyError, nil, or a []any of these. If the connection
// fails, it returns those that have arrived.
func (c *Conn) Receive(n int) (replies []any, err error) {
	for range n {
		reply, err := readReply(c.r)
		if err != nil {
			c.Close()
			return replies, err
		}
		replies = append(replies, reply)
	}
	return replies, nil
}

// Close closes the connection. The next command opens another.
func (c *Conn) Close() {
	if c.c != nil {
		_ = c.c.Close()
		c.c = nil
	}
}

func readReply(r *bufio.Reader) (any, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return nil, err
	}
	text := strings.TrimRight(line[1:], "\r\n")
	switch line[0] {
	case '+':
		return text, nil
	case '-':
		return ReplyError(text), nil
	case ':':
		return strconv.ParseInt(text, 10, 64)
	case '$':
		n, err := strconv.Atoi(text)
		if err != nil || n < 0 {
			return nil, err
		}
		b := make([]byte, n+2)
		_, err = io.ReadFull(r, b)
		return string(b[:n]), err
	case '*':
		n, err := strconv.Atoi(text)
		if err != nil || n < 0 {
			return nil, err
		}
		list := make([]any, n)
		for i := range list {
			list[i], err = readReply(r)
			if err != nil {
				return nil, err
			}
		}
		return list, nil
	}
	return nil, fmt.Errorf("not a reply: %q", line)
}

// Fields reads a reply that is a map in RESP2.
func Fields(reply any) map[string]any {
	fields := map[string]any{}
	for pairs, _ := reply.([]any); len(pairs) > 1; pairs = pairs[2:] {
		fields[fmt.Sprint(pairs[0])] = pairs[1]
	}
	return fields
}
