package check

import (
	"bytes"
	"errors"
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/resp"
)

// ErrDamaged is returned for a malformed reply: one that is truncated, is not valid RESP or has the wrong shape for
// the command. Such a reply may come from another node.
var ErrDamaged = errors.New("malformed reply from the store")

// ErrorReply is the text of a RESP error reply.
type ErrorReply string

func (e ErrorReply) Error() string { return string(e) }

// Reader decodes replies in a single pass. A general parser would rescan each row once per enclosing array.
type Reader struct {
	replies   []byte
	pos       int // read offset in replies
	malformed bool
}

// NewReader returns a reader of RESP2 or RESP3 replies. The byte slices that the reader returns alias replies.
func NewReader(replies []byte) Reader { return Reader{replies: replies} }

// Rest returns the unread bytes.
func (r *Reader) Rest() []byte { return r.replies[r.pos:] }

// Err returns ErrDamaged if anything could not be read so far.
func (r *Reader) Err() error {
	if r.malformed {
		return ErrDamaged
	}
	return nil
}

// parseNumber parses the integer or length that starts at b[at] and ends the line. next is the offset after the
// line, or −1 if the line is malformed.
func parseNumber(b []byte, at int) (n int64, next int) {
	negative := at < len(b) && b[at] == '-'
	if negative {
		at++
	}
	for ; uint(at) < uint(len(b)) && b[at]-'0' <= 9; at++ {
		n = 10*n + int64(b[at]-'0')
	}
	if at+2 > len(b) || b[at] != '\r' {
		return 0, -1
	}
	if negative {
		n = -n
	}
	return n, at + 2
}

// markMalformed flags the input as malformed and skips the rest. It returns 0, the kind that readValue reports for
// such input.
func (r *Reader) markMalformed() byte {
	r.pos, r.malformed = len(r.replies), true
	return 0
}

// readValue reads one value; for an array, it reads only the length. kind is the RESP type byte, '_' for a RESP3
// null or a null bulk string, or 0 if the input is malformed.
func (r *Reader) readValue() (kind byte, n int64, text []byte) {
	b, at := r.replies, r.pos
	if at >= len(b) {
		return r.markMalformed(), 0, nil
	}
	kind = b[at]
	if kind == '+' || kind == '-' || kind == '_' {
		end := at + bytes.IndexByte(b[at:], '\r')
		if end < at || end+2 > len(b) {
			return r.markMalformed(), 0, nil
		}
		r.pos = end + 2
		return kind, 0, b[at+1 : end]
	}
	n, at = parseNumber(b, at+1)
	r.pos = at
	switch {
	case at < 0:
	case kind == ':', kind == '*':
		return kind, n, nil
	case kind == '$' && n < 0:
		return '_', 0, nil
	case kind == '$' && n <= int64(len(b)-at)-2:
		r.pos += int(n) + 2
		return kind, 0, b[at : at+int(n)]
	}
	return r.markMalformed(), 0, nil
}

// Skip discards n values, including nested ones.
func (r *Reader) Skip(n int64) {
	for ; n > 0 && !r.malformed; n-- {
		if kind, length, _ := r.readValue(); kind == '*' {
			n += min(max(length, 0), int64(len(r.replies))+1)
		}
	}
}

// Integers reads the next len(dst) values into dst. If a value is not an integer, Err returns an error.
func (r *Reader) Integers(dst []int64) {
	b, at := r.replies, r.pos
	for i := range dst {
		if uint(at) >= uint(len(b)) || b[at] != ':' {
			at = -1
			break
		}
		dst[i], at = parseNumber(b, at+1)
	}
	r.pos = at
	if at < 0 {
		r.markMalformed()
	}
}

// Text reads a string within an array. It returns nil for a null.
func (r *Reader) Text() []byte {
	kind, _, text := r.readValue()
	if kind == '_' {
		return nil
	}
	return text
}

// Array reads the length of an array. An error is an ErrorReply or ErrDamaged.
func (r *Reader) Array() (int64, error) {
	if b := r.Rest(); len(b) >= 4 && b[0] == '*' && b[1]-'0' <= 9 && b[2] == '\r' { // fast path: single-digit length
		r.pos += 4
		return int64(b[1] - '0'), nil
	}
	return r.readNumberOfKind('*')
}

// Number reads an integer. An error is an ErrorReply or ErrDamaged.
func (r *Reader) Number() (int64, error) { return r.readNumberOfKind(':') }

// NumberOrNull reads an integer within an array. It returns nil for a null.
func (r *Reader) NumberOrNull() *int64 {
	kind, n, _ := r.readValue()
	if kind == ':' {
		return &n
	}
	if kind != '_' {
		r.markMalformed()
	}
	return nil
}

func (r *Reader) readNumberOfKind(want byte) (int64, error) {
	switch kind, n, text := r.readValue(); kind {
	case want:
		return n, nil
	case '-':
		return 0, ErrorReply(text)
	}
	r.markMalformed()
	return 0, ErrDamaged
}

// Rows reads the reply to a LIMIT, LIMITALL or ENFORCE, and appends its rows to dst. A reply of five integers, such
// as REFUND's, can be read as a LIMIT reply without a reason. An error is an ErrorReply or ErrDamaged.
func (r *Reader) Rows(cmd Command, dst []Row) ([]Row, error) {
	dst, _, err := r.RowsAndBytes(cmd, dst)
	return dst, err
}

// RowsAndBytes is like Rows, but also returns the encoded array of rows, for copying into another reply.
func (r *Reader) RowsAndBytes(cmd Command, dst []Row) (rows []Row, encoded []byte, err error) {
	count, extra := int64(1), int64(0)
	if cmd == CmdLimitAll {
		fields, err := r.Array()
		if err != nil {
			return dst, nil, err
		}
		extra = fields - 4
		r.skipSummary()
	}
	begin := r.pos
	rows = dst
	if cmd != CmdLimit {
		count, err = r.Array()
	}
	for ; count > 0 && err == nil; count-- {
		rows = slices.Grow(rows, 1)[:len(rows)+1]
		err = r.readRow(cmd, &rows[len(rows)-1])
	}
	encoded = r.replies[begin:r.pos]
	r.Skip(extra)
	if err == nil {
		err = r.Err()
	}
	if err != nil {
		return dst, nil, err
	}
	return rows, encoded, nil
}

// allowedSummary encodes the first three fields of a typical LIMITALL reply: allowed, no denying limit, no wait.
const allowedSummary = ":1\r\n:-1\r\n:0\r\n"

// skipSummary skips the allowed, refused_by and wait_ms fields of a LIMITALL reply, which can be derived from the
// rows.
func (r *Reader) skipSummary() {
	if b := r.Rest(); len(b) >= len(allowedSummary) && string(b[:len(allowedSummary)]) == allowedSummary {
		r.pos += len(allowedSummary)
		return
	}
	var summary [3]int64
	r.Integers(summary[:])
}

// readRow reads one row, skipping any trailing fields added by a later release.
func (r *Reader) readRow(cmd Command, row *Row) error {
	fields, err := r.Array()
	if err != nil {
		return err
	}
	*row = Row{}
	if cmd == CmdLimitAll {
		row.Policy = r.Text()
		fields--
	}
	if fields < 5 {
		r.markMalformed()
	}
	var n [5]int64
	r.Integers(n[:])
	row.Allowed, row.Limit, row.Remaining, row.WaitMs, row.ResetMs = n[0], n[1], n[2], n[3], n[4]
	if fields > 5 {
		row.Reason = parseReason(r.Text())
	}
	if fields > 6 && cmd == CmdEnforce {
		row.Error = string(r.Text())
	} else if fields > 6 {
		row.HasLease, row.Lease = true, r.Text()
	}
	if fields > 7 {
		r.Skip(fields - 7)
	}
	return r.Err()
}

// ErrorOf returns the text of an error reply. ok is false if reply is not an error.
func ErrorOf(reply []byte) (line ErrorReply, ok bool) {
	if len(reply) == 0 || reply[0] != '-' {
		return "", false
	}
	text, _, _ := bytes.Cut(reply[1:], []byte("\r"))
	return ErrorReply(text), true
}

// OutcomeOf returns the outcome that a reply implies: NotApplied for CLUSTERDOWN, Unknown for INDETERMINATE, and
// Decided otherwise.
func OutcomeOf(reply []byte) store.Outcome {
	switch {
	case bytes.HasPrefix(reply, []byte("-CLUSTERDOWN ")):
		return store.NotApplied
	case bytes.HasPrefix(reply, []byte("-INDETERMINATE ")):
		return store.Unknown
	}
	return store.Decided
}

// fallbackMark starts a reply produced by a failure mode, on a connection that sent HELLO FALLBACK. Such a reply is
// an array of two elements: the text of the underlying CLUSTERDOWN error, and the failure mode's reply. The text is
// a simple string, because some clients stop reading an array at an error element.
const fallbackMark = "*2\r\n+"

// WriteFallbackMark writes the prefix that marks the following reply as produced by a failure mode. line is the
// underlying error.
func WriteFallbackMark(w *resp.Writer, line string) {
	w.Array(2)
	w.Simple(line)
}

// CutFallbackMark removes a leading fallback mark from replies, and returns the mark's error text and the remaining
// bytes. line is nil if there is no mark.
func CutFallbackMark(replies []byte) (line, rest []byte) {
	const head = fallbackMark + "CLUSTERDOWN "
	if len(replies) < len(head) || string(replies[:len(head)]) != head {
		return nil, replies
	}
	line, rest, _ = bytes.Cut(replies[len(fallbackMark):], []byte("\r\n"))
	return line, rest
}
