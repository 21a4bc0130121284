package port

import (
	"bufio"
	"context"
	"errors"
	"maps"
	"net"
)

// serveCalls reads the calls of one connection and gives them to Serve. A second goroutine
// writes the replies.
func (p *Port) serveCalls(h hello, c *conn) {
	c.readTimeout = 3 * idleTimeout
	out := newSendQueue()
	defer p.registerForDrain(out)()
	p.wg.Go(func() {
		_ = out.writeLoop(c)
		_ = c.Close()
	})
	defer func() {
		out.close()
		_ = c.Close()
	}()
	r := bufio.NewReaderSize(c, readBuffer)
	for {
		f, err := readFrame(r, p.o.MaxFrame, nil)
		if err != nil {
			if !errors.Is(err, net.ErrClosed) {
				p.o.Log.Debug("an incoming RPC connection was closed", "node", h.From, "remote", c.RemoteAddr(), "error", err)
			}
			return
		}
		if f.kind == 0 || f.kind >= reservedKinds {
			continue
		}
		p.o.Serve(f.kind, f.payload, func(reply []byte) {
			kind := uint8(kindReply)
			if len(reply) > p.o.MaxFrame {
				kind, reply = kindTooLarge, nil
			}
			if out.add(f.id, kind, reply) > maxQueuedBytes+p.o.MaxFrame {
				_ = c.Close() // too many replies are queued: the peer is not reading them
			}
		})
	}
}

var errDraining = errors.New("the node is stopping")

// Drain lets incoming calls finish, so that Close does not leave their outcome unknown. Drain asks the peers to
// stop sending calls and to disconnect once they have all replies, and waits for them until ctx is done. New
// connections are dropped.
func (p *Port) Drain(ctx context.Context) {
	p.mu.Lock()
	p.draining = true
	callers := maps.Clone(p.callers)
	p.mu.Unlock()
	for out := range callers {
		out.add(0, kindDrain, nil)
	}
	for _, left := range callers {
		select {
		case <-left:
		case <-ctx.Done():
		}
	}
}

// registerForDrain registers an incoming connection for Drain, until remove is called.
func (p *Port) registerForDrain(out *sendQueue) (remove func()) {
	left := make(chan struct{})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.callers[out] = left
	if p.draining {
		out.add(0, kindDrain, nil)
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.callers, out)
		close(left)
	}
}
