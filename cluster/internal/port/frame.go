package port

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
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
	frameHeaderSize = 4 + minFrameLength
	minFrameLength  = 8 + 1 // the least length

	reservedKinds = 0xf0
	kindReply     = 0xff
	kindTooLarge  = 0xfe // instead of a reply that does not fit into a frame
	kindHeartbeat = 0xfb // says only that its sender is alive
	kindDrain     = 0xfa // its sender is stopping, see Drain; since version 3
)

const (
	heartbeatInterval = time.Second
	readBuffer        = 64 << 10
	maxReusedBuffer   = 4 << 20 // larger buffers are not reused
)

type frame struct {
	id      uint64
	kind    uint8
	payload []byte
}

func appendFrame(dst []byte, id uint64, kind uint8, payload []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(minFrameLength+len(payload)))
	dst = binary.LittleEndian.AppendUint64(dst, id)
	return append(append(dst, kind), payload...)
}

// readFrame reads a frame with a payload of at most max bytes. The payload is in buf if it
// fits. The end of the stream within a frame is io.ErrUnexpectedEOF.
func readFrame(r *bufio.Reader, max int, buf []byte) (f frame, err error) {
	head, err := r.Peek(frameHeaderSize)
	if err != nil {
		if err == io.EOF && len(head) > 0 {
			err = io.ErrUnexpectedEOF
		}
		return f, err
	}
	n := int(binary.LittleEndian.Uint32(head)) - minFrameLength
	if n < 0 || n > max {
		return f, fmt.Errorf("a frame with a payload of %d bytes, and %d is the most", n, max)
	}
	f.id, f.kind = binary.LittleEndian.Uint64(head[4:]), head[frameHeaderSize-1]
	_, _ = r.Discard(frameHeaderSize)
	if n > cap(buf) {
		buf = make([]byte, n)
	}
	f.payload = buf[:n]
	if _, err = io.ReadFull(r, f.payload); err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return f, err
}
