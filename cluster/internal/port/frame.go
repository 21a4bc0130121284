package port

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// After the handshake a connection for calls carries frames:
//
//	length of what follows (4 bytes, little endian), number (8), kind (1), payload
//
// A call has a number, and a kind that its caller has chosen. The reply has the same number. The port uses
// kind 0 and those from reservedKinds on itself. It ignores the ones that it does not know, because another
// version may send them.
const (
	frameHead = 4 + frameRest
	frameRest = 8 + 1 // the least length

	reservedKinds = 0xf0
	kindReply     = 0xff
	kindTooLarge  = 0xfe // instead of a reply that does not fit into a frame
	kindBeat      = 0xfb // says only that its sender is alive
	kindDrain     = 0xfa // its sender is stopping, see Drain; since version 3
)

const (
	beatEvery  = time.Second
	readBuffer = 64 << 10
	keepBuffer = 4 << 20 // larger buffers are not reused
)

type frame struct {
	id      uint64
	kind    uint8
	payload []byte
}

func appendFrame(dst []byte, id uint64, kind uint8, payload []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(frameRest+len(payload)))
	dst = binary.LittleEndian.AppendUint64(dst, id)
	return append(append(dst, kind), payload...)
}

// readFrame reads a frame with a payload of at most max bytes. The payload is in buf if it
// fits. The end of the stream within a frame is io.ErrUnexpectedEOF.
func readFrame(r *bufio.Reader, max int, buf []byte) (f frame, err error) {
	head, err := r.Peek(frameHead)
	if err != nil {
		if err == io.EOF && len(head) > 0 {
			err = io.ErrUnexpectedEOF
		}
		return f, err
	}
	n := int(binary.LittleEndian.Uint32(head)) - frameRest
	if n < 0 || n > max {
		return f, fmt.Errorf("a frame with a payload of %d bytes, and %d is the most", n, max)
	}
	f.id, f.kind = binary.LittleEndian.Uint64(head[4:]), head[frameHead-1]
	_, _ = r.Discard(frameHead)
	if n > cap(buf) {
		buf = make([]byte, n)
	}
	f.payload = buf[:n]
	if _, err = io.ReadFull(r, f.payload); err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return f, err
}

// outbox has the frames that wait to be written to one connection.
type outbox struct {
	wake chan struct{}

	mu     sync.Mutex
	buf    []byte
	last   uint64 // number of the last call that was added
	sent   uint64 // number of the last call that was given to the connection
	closed bool
}

func newOutbox() *outbox { return &outbox{wake: make(chan struct{}, 1)} }

// add adds a frame and returns how many bytes wait.
func (o *outbox) add(id uint64, kind uint8, payload []byte) (waiting int) {
	o.mu.Lock()
	if !o.closed {
		o.buf = appendFrame(o.buf, id, kind, payload)
		o.last = max(o.last, id)
	}
	waiting = len(o.buf)
	o.mu.Unlock()
	o.signal()
	return waiting
}

// close ends write. Calls with a number above sent have not left this node.
func (o *outbox) close() (sent uint64) {
	o.mu.Lock()
	o.closed, o.buf = true, nil
	sent = o.sent
	o.mu.Unlock()
	o.signal()
	return sent
}

func (o *outbox) signal() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// write writes all waiting frames at once, until close or an error. In between it sends a sign of life,
// because a large frame takes a while, and the node that waits for the reply must not think that this one is
// dead.
func (o *outbox) write(c net.Conn) error {
	beat := time.NewTicker(beatEvery)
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
		if cap(spare) > keepBuffer {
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
			o.add(0, kindBeat, nil)
		}
	}
}
