package port

import (
	"net"
	"sync"
	"time"
)

// sendQueue has the frames that wait to be written to one connection.
type sendQueue struct {
	wake chan struct{}

	mu     sync.Mutex
	buf    []byte
	last   uint64 // number of the last call that was added
	sent   uint64 // number of the last call that was given to the connection
	closed bool
}

func newSendQueue() *sendQueue { return &sendQueue{wake: make(chan struct{}, 1)} }

// add adds a frame and returns how many bytes wait.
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

// close ends write. Calls with a number above sent have not left this node.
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

// writeLoop writes all waiting frames at once, until close or an error. In between it sends a sign of life,
// because a large frame takes a while, and the node that waits for the reply must not think that this one is
// dead.
func (o *sendQueue) writeLoop(c net.Conn) error {
	beat := time.NewTicker(heartbeatInterval)
	defer beat.Stop()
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
		case <-beat.C:
			o.add(0, kindHeartbeat, nil)
		}
	}
}
