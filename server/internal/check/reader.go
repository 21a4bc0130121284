package check

import (
	"bytes"
	"errors"
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/resp"
)

// ErrDamaged is the error for a reply that ends early, is no RESP or has another form than its command's. It may come
// from another node.
var ErrDamaged = errors.New("the reply of the store has another form than expected")

// ErrorReply is the line of an error that stands in place of a reply.
type ErrorReply string

func (e ErrorReply) Error() string { return string(e) }

// Reader decodes replies in one pass. A general parser would read each row again for each array around it.
type Reader struct {
	replies   []byte
	pos       int // what is before this has been read
	malformed bool
}

// NewReader returns a reader of replies in RESP2 or RESP3. The texts that it returns share their memory.
func NewReader(replies []byte) Reader { return Reader{replies: replies} }

// Rest returns what has not been read.
func (r *Reader) Rest() []byte { return r.replies[r.pos:] }

// Err returns ErrDamaged if anything could not be read so far.
func (r *Reader) Err() error {
	if r.malformed {
		return ErrDamaged
	}
	return nil
}

// parseNumber reads the rest of a line with an integer or a length, which begins at. next is the position after the
// line, or −1 if it has no such form.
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

// markMalformed marks the replies as damaged, and returns the kind of value for that.
func (r *Reader) markMalformed() byte {
	r.pos, r.malformed = len(r.replies), true
	return 0
}

// readValue reads one value, or only the length of an array. kind is its first byte, '_' for any null, or 0 if the replies
// are damaged.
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

// Skip reads n values, with all that is in them.
func (r *Reader) Skip(n int64) {
	for ; n > 0 && !r.malformed; n-- {
		if kind, length, _ := r.readValue(); kind == '*' {
			n += min(max(length, 0), int64(len(r.replies))+1)
		}
	}
}

// Integers fills dst with the next values. Err reports any that is no integer.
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
	if b := r.Rest(); len(b) >= 4 && b[0] == '*' && b[1]-'0' <= 9 && b[2] == '\r' { // nearly all are short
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

// Rows reads the reply to a LIMIT, LIMITALL or ENFORCE, and appends its rows to dst. A reply of five integers, such as
// that of REFUND, reads as one of LIMIT without a reason. An error is an ErrorReply or ErrDamaged.
func (r *Reader) Rows(cmd Command, dst []Row) ([]Row, error) {
	dst, _, err := r.RowsAndBytes(cmd, dst)
	return dst, err
}

// RowsAndBytes is Rows, and also returns the array of rows as it came, for a reply that repeats it.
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

// allowedSummary is the summary of nearly every reply to LIMITALL.
const allowedSummary = ":1\r\n:-1\r\n:0\r\n"

// skipSummary reads allowed, refused_by and wait_ms of LIMITALL, which follow from its rows.
func (r *Reader) skipSummary() {
	if b := r.Rest(); len(b) >= len(allowedSummary) && string(b[:len(allowedSummary)]) == allowedSummary {
		r.pos += len(allowedSummary)
		return
	}
	var summary [3]int64
	r.Integers(summary[:])
}

// readRow skips any fields that a later release adds at the end.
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

// ErrorOf returns the line of a reply that is an error.
func ErrorOf(reply []byte) (line ErrorReply, ok bool) {
	if len(reply) == 0 || reply[0] != '-' {
		return "", false
	}
	text, _, _ := bytes.Cut(reply[1:], []byte("\r"))
	return ErrorReply(text), true
}

// OutcomeOf returns what has become of a request with this reply. The first word of an error says it.
func OutcomeOf(reply []byte) store.Outcome {
	switch {
	case bytes.HasPrefix(reply, []byte("-CLUSTERDOWN ")):
		return store.NotApplied
	case bytes.HasPrefix(reply, []byte("-INDETERMINATE ")):
		return store.Unknown
	}
	return store.Decided
}

// After HELLO FALLBACK, the answer of a failure mode is the second element of an array. The first is the text of the
// CLUSTERDOWN that it stands in for. That is no error, because some clients stop reading an array at one.
const fallbackMark = "*2\r\n+"

// WriteFallbackMark writes what comes before such an answer.
func WriteFallbackMark(w *resp.Writer, line string) {
	w.Array(2)
	w.Simple(line)
}

// CutFallbackMark returns the line in the mark at the beginning of replies, and what follows it. Without a mark, line is nil.
func CutFallbackMark(replies []byte) (line, rest []byte) {
	const head = fallbackMark + "CLUSTERDOWN "
	if len(replies) < len(head) || string(replies[:len(head)]) != head {
		return nil, replies
	}
	line, rest, _ = bytes.Cut(replies[len(fallbackMark):], []byte("\r\n"))
	return line, rest
}
