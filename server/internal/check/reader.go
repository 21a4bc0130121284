package check

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/resp"
)

// ReadRows reads the reply to a LIMIT, LIMITALL or ENFORCE, and appends its rows to dst. A reply of five integers, such
// as REFUND's, can be read as a LIMIT reply without a reason. An error is a resp.ErrorReply or
// resp.ErrDamaged.
func ReadRows(r *resp.Cursor, cmd Command, dst []Row) ([]Row, error) {
	dst, _, err := ReadRowsAndBytes(r, cmd, dst)
	return dst, err
}

// ReadRowsAndBytes is like ReadRows, but also returns the encoded array of rows, for copying into another reply.
func ReadRowsAndBytes(r *resp.Cursor, cmd Command, dst []Row) (rows []Row, encoded []byte, err error) {
	count, extra := int64(1), int64(0)
	if cmd == CmdLimitAll {
		fields, err := r.Array()
		if err != nil {
			return dst, nil, err
		}
		extra = fields - 4
		skipSummary(r)
	}
	encoded = r.Rest()
	rows = dst
	if cmd != CmdLimit {
		count, err = r.Array()
	}
	for ; count > 0 && err == nil; count-- {
		rows = slices.Grow(rows, 1)[:len(rows)+1]
		err = readRow(r, cmd, &rows[len(rows)-1])
	}
	encoded = encoded[:len(encoded)-len(r.Rest())]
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
func skipSummary(r *resp.Cursor) {
	if b := r.Rest(); len(b) >= len(allowedSummary) && string(b[:len(allowedSummary)]) == allowedSummary {
		r.Discard(len(allowedSummary))
		return
	}
	var summary [3]int64
	r.Integers(summary[:])
}

// readRow reads one row, skipping any trailing fields added by a later release.
func readRow(r *resp.Cursor, cmd Command, row *Row) error {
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
		r.MarkMalformed()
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
