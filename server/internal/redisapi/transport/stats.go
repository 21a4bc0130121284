package transport

import "github.com/stint-dev/stint/server/internal/network"

// RedisStats returns what has been counted so far.
func (s *Server) Stats() network.RedisStats {
	s.mu.Lock()
	sum, current, accepted := s.closedTotals, len(s.conns), s.lastID
	for _, c := range s.conns {
		sum.add(c)
	}
	s.mu.Unlock()
	return network.RedisStats{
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

// Traffic returns the counts of the connection with that ID, and whether it exists.
func (s *Server) Traffic(id uint64) (network.Traffic, bool) {
	c := s.connByID(id)
	if c == nil {
		return network.Traffic{}, false
	}
	return network.Traffic{BytesIn: c.bytesIn.Load(), BytesOut: c.bytesOut.Load(), Commands: c.commands.Load(), Held: c.heldReplies.Load()}, true
}
