// Package resp implements RESP, the Redis wire protocol. The Guard validates a client's input before the parser
// reads it. The Writer encodes replies in RESP2 or RESP3. A Cursor decodes replies in memory. From a stream,
// AppendReply copies a reply, and Read decodes one into a tree.
//
// Applications should not import it: use package client or any Redis client.
//
// The package runs no commands and starts no goroutines. It also counts and logs why connections are closed.
// A Guard or Writer belongs to one connection, and is not safe for concurrent use.
package resp

// Versions of the protocol. A connection begins with RESP2; HELLO changes it.
const (
	RESP2 = 2
	RESP3 = 3
)

// FlushBytes is the flush threshold: once this many bytes of replies are buffered, write them before collecting
// more.
const FlushBytes = 64 << 10
