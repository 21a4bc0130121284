package network

import "github.com/stint-dev/stint/server/resp"

// RedisStats holds the counters of a Redis port since it was opened. Bytes are counted as they are read from and written to
// connections, excluding rejected connections.
type RedisStats struct {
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

	Disconnects resp.DisconnectCounts // connections that the server closed or rejected, by cause
}

// Traffic is what one connection has sent and received so far.
type Traffic struct {
	BytesIn, BytesOut uint64
	Commands          uint64 // commands passed to the session
	Held              int64  // capacity in bytes of the reply buffer being written, if over 64 KiB; otherwise 0
}
