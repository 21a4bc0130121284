package transport

import "github.com/stint-dev/stint/server/internal/disconnect"

// Stats holds a Server's counters since its creation. Bytes are counted as they are read from and written to
// connections, excluding rejected connections.
type Stats struct {
	Current        int    // open connections
	MaxClients     int64  // connection limit; negative if there is none
	Accepted       uint64 // connections that were accepted
	Rejected       uint64 // connections that were rejected
	AcceptErrors   uint64 // accepts that failed, for example without free file descriptors
	BytesIn        uint64
	BytesOut       uint64
	Commands       uint64 // commands passed to sessions
	ProtocolErrors uint64 // connections closed for invalid input
	Panics         uint64 // connections closed because their handler panicked
	IdleClosed     uint64 // connections closed for being idle, or for stalling within a large command
	SlowClosed     uint64 // connections closed for unread or oversized replies, or because a memory limit was reached
	TLSClosed      uint64 // protocol errors that were TLS handshakes
	HTTPClosed     uint64 // protocol errors that were HTTP requests
	TLSFailed      uint64 // connections closed because their TLS handshake failed
	Held           int64  // bytes in use for commands too large for the ordinary buffer
	HeldReplies    int64  // bytes in use for replies too large for the ordinary buffer

	Disconnects disconnect.Counts // connections that the server closed or rejected, by cause
}

// Stats returns what has been counted so far.
func (s *Server) Stats() Stats {
	s.mu.Lock()
	sum, current, accepted := s.closedTotals, len(s.conns), s.lastID
	for _, c := range s.conns {
		sum.add(c)
	}
	s.mu.Unlock()
	return Stats{
		Current:        current,
		MaxClients:     s.maxClients.Load(),
		Accepted:       accepted,
		Rejected:       s.rejected.Load(),
		AcceptErrors:   s.acceptErrors.Load(),
		BytesIn:        sum.bytesIn,
		BytesOut:       sum.bytesOut,
		Commands:       sum.commands,
		ProtocolErrors: s.protocolErrors.Load(),
		Panics:         s.panics.Load(),
		IdleClosed:     s.idleClosed.Load(),
		SlowClosed:     s.slowClosed.Load(),
		TLSClosed:      s.tlsClosed.Load(),
		HTTPClosed:     s.httpClosed.Load(),
		TLSFailed:      s.tlsFailed.Load(),
		Held:           s.held.Load(),
		HeldReplies:    s.heldReplies.Load(),
		Disconnects:    s.disconnects.Counts(),
	}
}

// trafficTotals sums the traffic counters of several connections.
type trafficTotals struct{ bytesIn, bytesOut, commands uint64 }

func (t *trafficTotals) add(c *conn) {
	t.bytesIn += c.bytesIn.Load()
	t.bytesOut += c.bytesOut.Load()
	t.commands += c.commands.Load()
}

// Traffic is what one connection has sent and received so far.
type Traffic struct {
	BytesIn, BytesOut uint64
	Commands          uint64 // commands passed to the session
	Held              int64  // capacity in bytes of the reply buffer being written, if over 64 KiB; otherwise 0
}

// Traffic returns the counts of the connection with that ID, and whether it exists.
func (s *Server) Traffic(id uint64) (Traffic, bool) {
	c := s.connByID(id)
	if c == nil {
		return Traffic{}, false
	}
	return Traffic{c.bytesIn.Load(), c.bytesOut.Load(), c.commands.Load(), c.heldReplies.Load()}, true
}
