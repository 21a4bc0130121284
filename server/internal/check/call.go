package check

import "github.com/stint-dev/stint/server/resp"

// Call is a valid LIMITALL that this process has parsed, and its result. It is the store.Request.Parsed of a CHECK.
// If the request is decided in this process, neither its args nor its rows are parsed or encoded on the way.
type Call struct {
	Check
	Rows []Row // valid only if WriteRowsInCall wrote the reply
}

// rowsInCall is a null, which is never the reply to a LIMITALL.
const rowsInCall = "_\r\n"

// WriteRowsInCall writes the reply that says that Call.Rows holds the result. It is a whole RESP reply, so a store
// can discard, retry and reorder it like any other.
func WriteRowsInCall(w *resp.Writer) { w.B = append(w.B, rowsInCall...) }

// CutRowsInCall reports whether WriteRowsInCall wrote the first reply, and if so returns the other replies.
func CutRowsInCall(replies []byte) (rest []byte, found bool) {
	if len(replies) < len(rowsInCall) || replies[0] != rowsInCall[0] {
		return replies, false
	}
	return replies[len(rowsInCall):], true
}

// Reset empties the call for reuse and drops its references to the parsed args.
func (c *Call) Reset() {
	c.Check.Reset()
	clear(c.Rows)
	c.Rows = c.Rows[:0]
}
