package port

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/engine/grid"
)

// Raft's transport gives each request one deadline. That is too early for a large request on a slow link, or for a
// vote on a slow disk, and too late for a snapshot whose connection has died. So a request ends on silence instead.
//
// The sender cannot tell silence by itself: its kernel accepts megabytes that have not arrived, and a receiver that
// restores a snapshot reads nothing. So the receiver sends heartbeats for as long as a request is arriving or being
// handled. Its responses travel in frames, to keep them apart from the heartbeats. Requests have no frames.

const (
	// SnapshotSilence is the silence that ends the transfer of a large snapshot, unless the timeout of Raft's transport
	// is longer. Other requests are cheaper to repeat.
	SnapshotSilence = 5 * time.Second

	maxStreamHeartbeat = 500 * time.Millisecond

	// maxStreamsPerPeer bounds the requests that wait for a peer whose port works while its Raft is blocked. Each round
	// of an election adds one.
	maxStreamsPerPeer = 32
)

// incomingStream is the receiver's end of a Raft stream.
type incomingStream struct {
	*conn
	stopHeartbeats context.CancelFunc
	frame          []byte // buffer for a response

	reading  atomic.Bool // Raft's transport is waiting for bytes
	received atomic.Bool // bytes have arrived since the last heartbeat or response
}

// serveStream passes a connection to Accept, and then sends its heartbeats until it is closed.
func (p *Port) serveStream(c *conn) {
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	s := &incomingStream{conn: c, stopHeartbeats: cancel}
	p.offerStream(ctx, s)
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(grid.Until(time.Now(), p.o.StreamHeartbeat)):
		}
		kind := uint8(kindHeartbeat)
		if s.received.Swap(false) {
			kind = kindReceiving
		} else if s.reading.Load() {
			continue
		}
		if _, err := c.Write(appendFrame(nil, 0, kind, nil)); err != nil {
			return
		}
	}
}

func (s *incomingStream) Read(b []byte) (int, error) {
	s.reading.Store(true)
	n, err := s.conn.Read(b)
	s.received.Store(true)
	s.reading.Store(false)
	return n, err
}

func (s *incomingStream) Write(b []byte) (int, error) {
	s.received.Store(false)
	s.frame = appendFrame(s.frame[:0], 0, kindReply, b)
	if _, err := s.conn.Write(s.frame); err != nil {
		return 0, err
	}
	return len(b), nil
}

func (s *incomingStream) Close() error {
	s.stopHeartbeats()
	return s.conn.Close()
}

// outgoingStream is the sender's end of a Raft stream. A Read or Write fails if no frame arrives for maxSilence while
// it waits. A goroutine reads the frames, because Raft's transport does not read while it writes a request.
type outgoingStream struct {
	*conn
	responses *io.PipeReader
	timeout   time.Duration // of Raft's transport

	mu         sync.Mutex
	maxSilence time.Duration
	waiters    int   // calls of Read and Write in progress
	err        error // why the stream has ended
}

func (p *Port) newOutgoingStream(c *conn, id string, timeout time.Duration) (net.Conn, error) {
	reader, writer := io.Pipe()
	s := &outgoingStream{conn: c, responses: reader, timeout: timeout, maxSilence: timeout}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return nil, errClosed // Close is closing c, and waits for no new goroutine
	}
	p.openStreams[id]++
	p.wg.Go(func() {
		defer p.releaseStream(id)
		defer context.AfterFunc(p.ctx, func() { _ = s.Close() })()
		err := s.readFrames(writer)
		s.mu.Lock()
		s.err = err
		s.mu.Unlock()
		if errors.Is(err, os.ErrDeadlineExceeded) {
			c.resetOnClose() // the rest of the request would compete with its retry for the link
		}
		_ = c.Close()
		_ = writer.CloseWithError(err)
	})
	return s, nil
}

func (p *Port) releaseStream(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.openStreams[id]--
	if p.openStreams[id] == 0 {
		delete(p.openStreams, id)
	}
}

func (p *Port) hasTooManyStreams(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.openStreams[id] >= maxStreamsPerPeer
}

// readFrames copies the responses to w until the stream fails.
func (s *outgoingStream) readFrames(w io.Writer) error {
	r := bufio.NewReader(s.conn)
	var buf []byte
	for receiving := 0; ; {
		f, err := readFrame(r, s.p.o.MaxFrame, buf)
		if err != nil {
			return err
		}
		buf = f.payload
		s.renewDeadline()
		switch f.kind {
		case kindReply:
			receiving = 0
			if _, err := w.Write(f.payload); err != nil {
				return err
			}
		case kindReceiving:
			// The first such frame proves no progress: a request's first bytes also pass a path that drops large packets.
			receiving++
			if receiving > 1 {
				s.p.streamProgress.Add(1)
			}
		}
	}
}

// StreamProgress returns a number that grows while a long Raft request is arriving at any peer.
func (p *Port) StreamProgress() uint64 { return p.streamProgress.Load() }

func (s *outgoingStream) renewDeadline() {
	s.mu.Lock()
	defer s.mu.Unlock()
	fixed := s.p.o.Bugs.Has(seeded.AppendDeadline) && s.maxSilence == s.timeout
	if s.waiters > 0 && !fixed {
		_ = s.conn.SetReadDeadline(time.Now().Add(s.maxSilence)) // fails only on a closed socket
	}
}

func (s *outgoingStream) beginWait() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters++
	if s.waiters == 1 {
		_ = s.conn.SetReadDeadline(time.Now().Add(s.maxSilence))
	}
}

// endWait returns why the stream has ended, or nil.
func (s *outgoingStream) endWait() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters--
	if s.waiters == 0 {
		_ = s.conn.SetReadDeadline(time.Time{})
	}
	return s.err
}

func (s *outgoingStream) Read(b []byte) (int, error) {
	s.beginWait()
	n, err := s.responses.Read(b)
	_ = s.endWait() // the pipe returns the same error
	return n, err
}

func (s *outgoingStream) Write(b []byte) (int, error) {
	s.beginWait()
	n, err := s.conn.Write(b)
	if cause := s.endWait(); err != nil && cause != nil {
		err = cause // IsStale needs the cause, and err says only that the socket is closed
	}
	return n, err
}

func (s *outgoingStream) Close() error {
	err := s.conn.Close()
	_ = s.responses.Close()
	return err
}

// SetDeadline sets the limit of silence. Raft's transport asks for more than its timeout only for a snapshot.
func (s *outgoingStream) SetDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.maxSilence = max(s.timeout, min(time.Until(t), SnapshotSilence))
	if s.p.o.Bugs.Has(seeded.SnapshotDeadline) {
		s.maxSilence = max(s.timeout, time.Until(t))
	}
	return nil
}

func (s *outgoingStream) SetReadDeadline(time.Time) error  { return nil }
func (s *outgoingStream) SetWriteDeadline(time.Time) error { return nil }
