// Package resptest parses RESP replies for stint's own tests.
package resptest

import (
	"bufio"
	"bytes"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/resp"
)

// Text parses the first RESP value in b and formats it readably: maps in braces, sets in angle brackets, arrays in
// brackets. It fails the test if the value is malformed.
func Text(t testing.TB, b []byte) (text string, rest []byte) {
	t.Helper()
	reply, err := resp.AppendReply(nil, bufio.NewReaderSize(bytes.NewReader(b), len(b)), len(b))
	if err != nil {
		t.Fatalf("%v: %q", err, b)
	}
	c := resp.NewCursor(reply)
	text = formatValue(t, &c)
	if c.Err() != nil {
		t.Fatalf("invalid RESP: %q", reply)
	}
	return text, b[len(reply):]
}

var brackets = map[byte]string{'*': "[]", '~': "<>", '%': "{}"}

func formatValue(t testing.TB, c *resp.Cursor) string {
	t.Helper()
	kind, n, text := c.Next()
	switch {
	case kind == ':':
		return ":" + strconv.FormatInt(n, 10)
	case n < 0:
		return "nil"
	case kind == '$', kind == '=':
		return string(text)
	case bytes.ContainsRune(text, '\r'):
		t.Fatalf("invalid RESP line: %q", text)
	case brackets[kind] == "":
		return string(kind) + string(text)
	case kind == '%':
		n *= 2
	}
	parts := make([]string, n)
	for i := range parts {
		parts[i] = formatValue(t, c)
	}
	return brackets[kind][:1] + strings.Join(parts, " ") + brackets[kind][1:]
}
