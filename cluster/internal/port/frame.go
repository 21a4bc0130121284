package port

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"time"
)

// After the handshake, an RPC connection carries frames, and so do the responses on a Raft stream:
//
//	length of the rest (4 bytes, little endian), call ID (8), kind (1), payload
//
// The caller chooses a request's kind, and the reply repeats the request's ID. Kind 0 and kinds from reservedKinds
// up are reserved for this package. Unknown reserved kinds are ignored, because another release may send them.
const (
	frameHeaderSize = 4 + minFrameLength
	minFrameLength  = 8 + 1 // the call ID and the kind

	reservedKinds = 0xf0
	kindReply     = 0xff
	kindTooLarge  = 0xfe // sent instead of a reply that exceeds the frame limit
	kindHeartbeat = 0xfb // a keepalive without payload
	kindDrain     = 0xfa // the sender is shutting down (see Drain)
	kindReceiving = 0xf9 // a heartbeat on a Raft stream, after bytes have arrived
)

// HeartbeatInterval is how often each side of an idle RPC connection sends a heartbeat.
const HeartbeatInterval = time.Second

const (
	readBuffer      = 64 << 10
	maxReusedBuffer = 4 << 20 // larger buffers are not reused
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

// readFrame reads a frame with a payload of at most max bytes, reusing buf if it is large enough. A truncated frame
// returns io.ErrUnexpectedEOF.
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
		return f, fmt.Errorf("invalid frame payload length %d: the limit is %d bytes", n, max)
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
