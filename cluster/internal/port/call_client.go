package port

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"
)

const (
	maxHeld      = 64 << 20        // bytes of calls to a node that wait to be written or answered, and of replies that wait to be written
	silence      = 3 * time.Second // after this time without a byte, a connection for calls counts as dead
	writeTimeout = 5 * time.Second // without progress
	redialAfter  = 50 * time.Millisecond
)

// Every failed call ends with one of the first two errors.
var (
	// ErrNotSent: the other node has certainly not seen the call, and never will.
	ErrNotSent = errors.New("the call was not sent")
	// ErrLost: the other node may have seen the call; no reply has come.
	ErrLost = errors.New("no reply to the call has come")

	// ErrTooLarge is added to one of the others if the call or its reply does not fit into a frame. Calling
	// again does not help.
	ErrTooLarge = errors.New("too large for a frame")
)

var errFull = errors.New("too much waits for that node")

// Go calls the node with ID to, or any node if to is empty, at addr. kind is 1 to 239.
// Go copies payload and does not block: it connects in the background.
//
// done is called once, perhaps before Go returns, and must not wait. reply is valid until it
// returns. Calls to one node reach it in the order they were made. The port sets no limit to
// the time that a reply takes.
func (p *Port) Go(addr, to string, kind uint8, payload []byte, done func(reply []byte, err error)) {
	p.send(target{addr: addr, to: to}, kind, payload, done)
}

func (p *Port) send(t target, kind uint8, payload []byte, done func(reply []byte, err error)) {
	if len(payload) > p.o.MaxFrame {
		done(nil, fmt.Errorf("%w: it is %w: it has %d bytes, and %d is the most", ErrNotSent, ErrTooLarge, len(payload), p.o.MaxFrame))
		return
	}
	l, err := p.link(t)
	if err == nil {
		err = l.call(kind, payload, done)
	}
	if err != nil {
		done(nil, fmt.Errorf("%w: %w", ErrNotSent, err))
	}
}

// Call is Go, and waits for the reply, but not longer than ctx.
func (p *Port) Call(ctx context.Context, addr, to string, kind uint8, payload []byte) ([]byte, error) {
	return p.await(ctx, target{addr: addr, to: to}, kind, payload)
}

// Foreign makes calls to the nodes of other clusters. It names no cluster in the handshake, as a node that is joining,
// so Raft's traffic is never let in that way. The caller must cope with a node of any release.
type Foreign struct{ Port *Port }

// Go is that of the Port.
func (f Foreign) Go(addr, to string, kind uint8, payload []byte, done func(reply []byte, err error)) {
	f.Port.send(target{addr, to, true}, kind, payload, done)
}

// Call is that of the Port.
func (f Foreign) Call(ctx context.Context, addr, to string, kind uint8, payload []byte) ([]byte, error) {
	return f.Port.await(ctx, target{addr, to, true}, kind, payload)
}

func (p *Port) await(ctx context.Context, t target, kind uint8, payload []byte) ([]byte, error) {
	type result struct {
		reply []byte
		err   error
	}
	ended := make(chan result, 1)
	p.send(t, kind, payload, func(reply []byte, err error) { ended <- result{append([]byte(nil), reply...), err} })
	select {
	case r := <-ended:
		return r.reply, r.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", ErrLost, ctx.Err())
	}
}

// target is the node that a link leads to.
type target struct {
	addr, to string
	foreign  bool
}

// link is one connection for calls to another node. It begins with the first call and ends with the first
// error. The next call begins a new link.
type link struct {
	target
	p     *Port
	again bool // the link before this one has failed, and this one is not connected yet
	out   *outbox

	mu       sync.Mutex // the outbox's mutex may be locked under it
	pending  map[uint64]pendingCall
	held     int    // bytes of pending
	last     uint64 // number of the last call
	err      error  // why the link has ended
	ended    time.Time
	draining bool // the peer wants no more calls
}

type pendingCall struct {
	done func([]byte, error)
	size int
}

// link returns the link to a node. A link that has just failed stays for a moment, so that calls fail at once
// instead of dialing again.
func (p *Port) link(t target) (*link, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return nil, errClosed
	}
	l := p.links[t]
	if l == nil || l.replaceable() {
		l = &link{target: t, p: p, again: l != nil, out: newOutbox(), pending: map[uint64]pendingCall{}}
		p.links[t] = l
		p.wg.Go(l.run)
	}
	return l, nil
}

func (l *link) replaceable() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err != nil && time.Since(l.ended) >= redialAfter
}

// call adds a call. After an error, done will not be called.
func (l *link) call(kind uint8, payload []byte, done func([]byte, error)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.err != nil:
		return l.err
	case l.draining:
		return errDraining
	case l.held > 0 && l.held+len(payload) > maxHeld:
		return errFull
	}
	l.last++
	l.pending[l.last] = pendingCall{done, len(payload)}
	l.held += len(payload)
	l.out.add(l.last, kind, payload)
	return nil
}

// run is the goroutine that connects and then reads replies; a second one writes the calls.
func (l *link) run() {
	ctx, cancel := context.WithTimeout(l.p.ctx, dialTimeout)
	c, err := l.p.connect(ctx, l.addr, hello{To: l.to, foreign: l.foreign})
	cancel()
	if err != nil {
		l.end(err)
		return
	}
	if l.again {
		l.again = false
		l.p.o.Log.Info("another node can be reached again", "addr", l.addr, "node", l.to)
	}
	c.resetOnClose()
	c.silence, c.stall = silence, writeTimeout
	written := make(chan error, 1)
	l.p.wg.Go(func() {
		written <- l.out.write(c)
		_ = c.Close()
	})
	err = l.read(c)
	_ = c.Close()
	l.out.close()
	if failed := <-written; failed != nil && errors.Is(err, net.ErrClosed) {
		err = failed
	}
	l.end(err)
}

// read takes replies until the connection ends.
func (l *link) read(c *conn) error {
	r := bufio.NewReaderSize(c, readBuffer)
	var buf []byte
	for {
		f, err := readFrame(r, l.p.o.MaxFrame, buf)
		if err != nil {
			return err
		}
		buf = f.payload
		if cap(buf) > keepBuffer {
			buf = nil
		}
		if f.kind != kindReply && f.kind != kindTooLarge && f.kind != kindDrain {
			continue
		}
		l.mu.Lock()
		call, ok := l.pending[f.id]
		delete(l.pending, f.id)
		l.held -= call.size
		l.draining = l.draining || f.kind == kindDrain
		drained := l.draining && len(l.pending) == 0
		l.mu.Unlock()
		switch {
		case !ok:
		case f.kind == kindTooLarge:
			call.done(nil, fmt.Errorf("%w: the reply is %w", ErrLost, ErrTooLarge))
		default:
			call.done(f.payload, nil)
		}
		if drained {
			return errDraining
		}
	}
}

// end ends all calls that have no reply.
func (l *link) end(err error) {
	l.mu.Lock()
	sent, pending := l.out.close(), l.pending
	l.err, l.ended, l.pending = err, time.Now(), nil
	l.mu.Unlock()
	if l.p.o.Lost != nil && !l.foreign {
		l.p.o.Lost(l.to)
	}
	refused := errors.As(err, new(*RefusedError)) // it was already logged
	if !l.again && !refused && !errors.Is(err, net.ErrClosed) && l.p.ctx.Err() == nil {
		l.p.logRarely(slog.LevelInfo, "lost "+l.addr+"#"+l.to, "another node cannot be reached", "addr", l.addr, "node", l.to, "error", err)
	}
	for id, call := range pending {
		if id <= sent {
			call.done(nil, fmt.Errorf("%w: %w", ErrLost, err))
		} else {
			call.done(nil, fmt.Errorf("%w: %w", ErrNotSent, err))
		}
	}
}
