package port

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// ErrDown means that a node is not running at its address, as opposed to being slow.
var ErrDown = errors.New("the node is down")

// Probe sends a call of Options.ProbeKind on a new connection, so that an error never comes from a stale pooled
// connection.
func (p *Port) Probe(ctx context.Context, addr, id string) ([]byte, error) {
	reply, err := p.probeOnNewConn(ctx, addr, id)
	verdict := err
	if both, ok := errors.AsType[*fallbackError](err); ok {
		verdict = both.hint // trust the result at the node's last known IP, because DNS may be stale
	}
	if isPeerDownError(verdict) {
		err = fmt.Errorf("%w: %w", ErrDown, err)
	}
	return reply, err
}

// isPeerDownError reports whether err shows that the peer is down. Examples are a refused or reset connection, an
// unreachable host, an EOF from a proxy without a backend, and a different node at the address. Timeouts, DNS and
// TLS errors and a lack of local sockets say nothing about the peer's process.
func isPeerDownError(err error) bool {
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refused.Code == WrongReceiver
	}
	if system, ok := errors.AsType[*os.SyscallError](err); ok {
		return !system.Timeout() && system.Syscall != "socket"
	}
	return errors.Is(err, io.EOF)
}

func (p *Port) probeOnNewConn(ctx context.Context, addr, id string) (reply []byte, err error) {
	c, err := p.connect(ctx, addr, hello{To: id, probe: true})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Now()) })()
	if _, err := c.Write(appendFrame(nil, 1, p.o.ProbeKind, nil)); err != nil {
		return nil, err
	}
	for r := bufio.NewReader(c); ; {
		if f, err := readFrame(r, p.o.MaxFrame, nil); err != nil || f.kind == kindReply {
			return f.payload, err
		}
	}
}
