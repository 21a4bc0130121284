package resp

import (
	"bytes"
	"strconv"

	"github.com/stint-dev/stint/engine/policy"
)

// QuoteMax is how many bytes Quote shows between the quotes.
//
// Deprecated: [policy.Quote] applies this bound itself.
const QuoteMax = 64

// Quote escapes and shortens a client's text for an error line.
//
// Deprecated: Use [policy.Quote].
func Quote(arg []byte) string { return policy.Quote(arg) }

// AppendQuoted appends Quote(arg) to dst.
//
// Deprecated: Use [policy.Quote].
func AppendQuoted(dst, arg []byte) []byte { return append(dst, policy.Quote(arg)...) }

// CutInts5 parses the five integers that begin the reply of a decision, and returns its other elements.
//
// Deprecated: Use [Read].
func CutInts5(b []byte) (n [5]int64, rest []byte, ok bool) {
	if len(b) < 4 || b[0] != '*' || b[1] < '5' || b[1] > '9' || string(b[2:4]) != "\r\n" {
		return n, nil, false
	}
	more := b[1] > '5'
	b = b[4:]
	for i := range n {
		line, after, found := bytes.Cut(b, []byte("\r\n"))
		if !found || len(line) < 2 || line[0] != ':' {
			return n, nil, false
		}
		v, err := strconv.ParseInt(string(line[1:]), 10, 64)
		if err != nil {
			return n, nil, false
		}
		n[i], b = v, after
	}
	return n, b, more == (len(b) > 0)
}
