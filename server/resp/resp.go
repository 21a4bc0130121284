// Package resp implements RESP, the Redis wire protocol. The Guard validates a client's input before the parser
// reads it. The Writer encodes replies in RESP2 or RESP3.
//
// Applications should not import it: use package client or any Redis client.
//
// It knows no commands, does no I/O and starts no goroutine. Its values belong to one connection, and one
// goroutine at a time uses them.
package resp

// Versions of the protocol. A connection begins with RESP2; HELLO changes it.
const (
	RESP2 = 2
	RESP3 = 3
)

// FlushBytes is the flush threshold: once this many bytes of replies are buffered, write them before collecting
// more.
const FlushBytes = 64 << 10
