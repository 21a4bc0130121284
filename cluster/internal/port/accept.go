package port

import (
	"log/slog"
	"net"
	"slices"
	"time"
)

// acceptLoop is the goroutine that accepts connections. After an error it tries again, because a process may run
// out of file descriptors for a while.
func (p *Port) acceptLoop() {
	for p.ctx.Err() == nil {
		socket, err := p.o.Listener.Accept()
		if err == nil {
			p.handleNewConn(socket)
			continue
		}
		if p.ctx.Err() == nil {
			p.logRateLimited(slog.LevelWarn, "accept", "accepting a connection on the Raft port failed, trying again", "error", err)
		}
		select {
		case <-time.After(acceptPause):
		case <-p.ctx.Done():
		}
	}
}

// handleNewConn starts the handshake of an incoming connection. If maxUnidentified handshakes are already pending,
// it closes the oldest. Real nodes finish the handshake quickly, so idle connections cannot lock them out.
func (p *Port) handleNewConn(socket net.Conn) {
	c, err := p.trackConn(socket)
	if err != nil {
		return
	}
	p.mu.Lock()
	if p.draining {
		p.mu.Unlock()
		_ = c.Close()
		return
	}
	var oldest *conn
	if len(p.unidentified) >= maxUnidentified {
		oldest = p.unidentified[0]
		p.unidentified = slices.Delete(p.unidentified, 0, 1)
	}
	p.unidentified = append(p.unidentified, c)
	p.mu.Unlock()
	if oldest != nil {
		_ = oldest.Close()
	}
	p.wg.Go(func() {
		h, err := p.serverHandshake(c)
		p.mu.Lock()
		p.unidentified = slices.DeleteFunc(p.unidentified, func(s *conn) bool { return s == c })
		p.mu.Unlock()
		switch {
		case err != nil:
			p.logRejectedConn(c, h, err)
			_ = c.Close()
		case h.Raft:
			p.serveStream(c)
		default:
			p.serveCalls(h, c)
		}
	})
}
