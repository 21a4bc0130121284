package port

import (
	"net"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/grid"
)

// sendQueue buffers the outgoing frames of one connection.
type sendQueue struct {
	wake chan struct{}

	mu     sync.Mutex
	buf    []byte
	last   uint64 // highest call ID queued
	sent   uint64 // highest call ID handed to the connection for writing
	closed bool
}

func newSendQueue() *sendQueue { return &sendQueue{wake: make(chan struct{}, 1)} }

// add queues a frame and returns the size of the queue in bytes.
func (o *sendQueue) add(id uint64, kind uint8, payload []byte) (waiting int) {
	o.mu.Lock()
	if !o.closed {
		o.buf = appendFrame(o.buf, id, kind, payload)
		o.last = max(o.last, id)
	}
	waiting = len(o.buf)
	o.mu.Unlock()
	o.wakeWriter()
	return waiting
}

// close stops writeLoop and discards the queue. It returns the highest call ID that may have been sent.
func (o *sendQueue) close() (sent uint64) {
	o.mu.Lock()
	o.closed, o.buf = true, nil
	sent = o.sent
	o.mu.Unlock()
	o.wakeWriter()
	return sent
}

func (o *sendQueue) wakeWriter() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// writeLoop writes the queued frames in batches, until the queue is closed or a write fails. While idle it sends
// heartbeats. Otherwise the peer would consider this node dead when a reply is slow, as after a large request.
func (o *sendQueue) writeLoop(c net.Conn) error {
	beat := time.After(grid.Until(time.Now(), HeartbeatInterval))
	var spare []byte
	for {
		o.mu.Lock()
		if o.closed {
			o.mu.Unlock()
			return nil
		}
		b := o.buf
		o.buf, o.sent = spare[:0], o.last
		o.mu.Unlock()
		spare = b
		if cap(spare) > maxReusedBuffer {
			spare = nil
		}
		if len(b) > 0 {
			if _, err := c.Write(b); err != nil {
				return err
			}
			continue
		}
		select {
		case <-o.wake:
		case <-beat:
			beat = time.After(grid.Until(time.Now(), HeartbeatInterval))
			o.add(0, kindHeartbeat, nil)
		}
	}
}
