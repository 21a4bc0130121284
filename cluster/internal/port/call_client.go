package port

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxQueuedBytes = 64 << 20        // backpressure limit per connection, on outstanding calls or on unsent replies
	idleTimeout    = 3 * time.Second // an outgoing RPC connection that receives nothing for this long is considered dead
	redialAfter    = 50 * time.Millisecond
)

// The error of every failed call wraps either ErrNotSent or ErrLost.
var (
	// ErrNotSent: the other node has certainly not seen the call, and never will.
	ErrNotSent = errors.New("the call was not sent")
	// ErrLost: the other node may have seen the call; no reply has come.
	ErrLost = errors.New("no reply to the call was received")

	// ErrTooLarge accompanies ErrNotSent or ErrLost if the request or the reply exceeds the frame limit. Retrying
	// does not help.
	ErrTooLarge = errors.New("too large for a frame")
)

var errQueueFull = errors.New("the send queue for the peer is full")

// Go sends an RPC to addr. to is the expected ID of the receiver, or empty to accept any node. kind must be 1 to
// 239. Go copies payload and does not block: it connects in the background.
//
// done is called exactly once, possibly before Go returns, and must not block. reply is valid only until done
// returns. Calls with the same address and ID share a connection, on which they arrive in order. There is no
// timeout for the reply.
func (p *Port) Go(addr, to string, kind uint8, payload []byte, done func(reply []byte, err error)) {
	p.sendCall(target{addr: addr, to: to}, kind, payload, done)
}

func (p *Port) sendCall(t target, kind uint8, payload []byte, done func(reply []byte, err error)) {
	if len(payload) > p.o.MaxFrame {
		done(nil, fmt.Errorf("%w: the message is %w: %d bytes exceeds the limit of %d", ErrNotSent, ErrTooLarge, len(payload), p.o.MaxFrame))
		return
	}
	l, err := p.getOrOpenLink(t)
	if err == nil {
		err = l.enqueueCall(kind, payload, done)
	}
	if err != nil {
		done(nil, fmt.Errorf("%w: %w", ErrNotSent, err))
	}
}

// Call is like Go, but waits until the reply arrives or ctx is done.
func (p *Port) Call(ctx context.Context, addr, to string, kind uint8, payload []byte) ([]byte, error) {
	return p.callAndWait(ctx, target{addr: addr, to: to}, kind, payload)
}

// Foreign sends RPCs to the nodes of other clusters. Like a joining node, it omits the cluster ID from the
// handshake, so its connections are never accepted for Raft traffic. The receiver may run any release.
type Foreign struct{ Port *Port }

// Go is like [Port.Go], for a node of any cluster.
func (f Foreign) Go(addr, to string, kind uint8, payload []byte, done func(reply []byte, err error)) {
	f.Port.sendCall(target{addr, to, true}, kind, payload, done)
}

// Call is like [Port.Call], for a node of any cluster.
func (f Foreign) Call(ctx context.Context, addr, to string, kind uint8, payload []byte) ([]byte, error) {
	return f.Port.callAndWait(ctx, target{addr, to, true}, kind, payload)
}

func (p *Port) callAndWait(ctx context.Context, t target, kind uint8, payload []byte) ([]byte, error) {
	type result struct {
		reply []byte
		err   error
	}
	ended := make(chan result, 1)
	p.sendCall(t, kind, payload, func(reply []byte, err error) { ended <- result{append([]byte(nil), reply...), err} })
	select {
	case r := <-ended:
		return r.reply, r.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", ErrLost, ctx.Err())
	}
}

// target identifies the destination of a link.
type target struct {
	addr, to string
	foreign  bool
}

// link is an outgoing RPC connection to one node. It is opened by the first call and closed by the first error,
// after which a later call opens a new link.
type link struct {
	target
	p            *Port
	reconnecting bool // the previous link failed, and this link has not connected yet
	out          *sendQueue
	reads        *atomic.Uint64 // shared with the earlier links to the target; see CountReads

	mu           sync.Mutex // acquired before sendQueue.mu
	pending      map[uint64]pendingCall
	pendingBytes int    // total payload size of the pending calls
	last         uint64 // ID of the latest call
	err          error  // why the link has ended
	ended        time.Time
	draining     bool // the peer wants no more calls
}

type pendingCall struct {
	done func([]byte, error)
	size int
}

// getOrOpenLink returns the link to a node, opening it if needed. A failed link is kept for redialAfter, so that
// calls fail fast instead of redialing.
func (p *Port) getOrOpenLink(t target) (*link, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return nil, errClosed
	}
	l := p.links[t]
	if l == nil || l.canRedial() {
		reads := new(atomic.Uint64)
		if l != nil {
			reads = l.reads
		}
		l = &link{target: t, p: p, reconnecting: l != nil, out: newSendQueue(), reads: reads, pending: map[uint64]pendingCall{}}
		p.links[t] = l
		p.wg.Go(l.run)
	}
	return l, nil
}

// CountReads returns a number that grows whenever bytes arrive on the connection that Go uses for a node. While that
// connection works, bytes arrive at least once per HeartbeatInterval.
func (p *Port) CountReads(addr, to string) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.links[target{addr: addr, to: to}]; l != nil {
		return l.reads.Load()
	}
	return 0
}

func (l *link) canRedial() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err != nil && time.Since(l.ended) >= redialAfter
}

// enqueueCall queues a call for sending. If it returns an error, done is not called.
func (l *link) enqueueCall(kind uint8, payload []byte, done func([]byte, error)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.err != nil:
		return l.err
	case l.draining:
		return errDraining
	case l.pendingBytes > 0 && l.pendingBytes+len(payload) > maxQueuedBytes:
		return errQueueFull
	}
	l.last++
	l.pending[l.last] = pendingCall{done, len(payload)}
	l.pendingBytes += len(payload)
	l.out.add(l.last, kind, payload)
	return nil
}

// run is the goroutine that connects and then reads replies. It starts a second goroutine to write the calls.
func (l *link) run() {
	ctx, cancel := context.WithTimeout(l.p.ctx, dialTimeout)
	c, err := l.p.connect(ctx, l.addr, hello{To: l.to, foreign: l.foreign})
	cancel()
	if err != nil {
		l.failPendingCalls(err)
		return
	}
	if l.reconnecting {
		l.reconnecting = false
		l.p.o.Log.Info("another node can be reached again", "addr", l.addr, "node", l.to)
	}
	c.resetOnClose()
	c.readTimeout, c.reads = idleTimeout, l.reads
	written := make(chan error, 1)
	l.p.wg.Go(func() {
		written <- l.out.writeLoop(c)
		_ = c.Close()
	})
	err = l.readReplies(c)
	_ = c.Close()
	l.out.close()
	if failed := <-written; failed != nil && errors.Is(err, net.ErrClosed) {
		err = failed
	}
	l.failPendingCalls(err)
}

// readReplies passes each reply to its call's callback, until the connection fails or is drained.
func (l *link) readReplies(c *conn) error {
	r := bufio.NewReaderSize(c, readBuffer)
	var buf []byte
	for {
		f, err := readFrame(r, l.p.o.MaxFrame, buf)
		if err != nil {
			return err
		}
		buf = f.payload
		if cap(buf) > maxReusedBuffer {
			buf = nil
		}
		if f.kind != kindReply && f.kind != kindTooLarge && f.kind != kindDrain {
			continue
		}
		l.mu.Lock()
		call, ok := l.pending[f.id]
		delete(l.pending, f.id)
		l.pendingBytes -= call.size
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

// failPendingCalls marks the link as failed. Pending calls fail with ErrLost if they may have been sent, and
// otherwise with ErrNotSent.
func (l *link) failPendingCalls(err error) {
	l.mu.Lock()
	sent, pending := l.out.close(), l.pending
	l.err, l.ended, l.pending = err, time.Now(), nil
	l.mu.Unlock()
	if l.p.o.Lost != nil && !l.foreign {
		l.p.o.Lost(l.to)
	}
	refused := errors.As(err, new(*RefusedError)) // a rejected handshake has already been logged
	if !l.reconnecting && !refused && !errors.Is(err, net.ErrClosed) && l.p.ctx.Err() == nil {
		l.p.logRateLimited(slog.LevelInfo, "lost "+l.addr+"#"+l.to, "another node cannot be reached", "addr", l.addr, "node", l.to, "error", err)
	}
	for id, call := range pending {
		if id <= sent {
			call.done(nil, fmt.Errorf("%w: %w", ErrLost, err))
		} else {
			call.done(nil, fmt.Errorf("%w: %w", ErrNotSent, err))
		}
	}
}
