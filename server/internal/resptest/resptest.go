// Package resptest parses RESP replies for stint's own tests. Applications should not import it.
package resptest

import (
	"bytes"
	"strconv"
	"strings"
	"testing"
)

// Text parses the first RESP value in b and formats it readably: maps in braces, sets in angle brackets, arrays in
// brackets. It fails the test if the value is malformed.
func Text(t testing.TB, b []byte) (text string, rest []byte) {
	t.Helper()
	line, rest, ok := bytes.Cut(b, []byte("\r\n"))
	if !ok || len(line) == 0 || bytes.ContainsAny(line, "\r\n") {
		t.Fatalf("invalid RESP line: %q", b)
	}
	switch line[0] {
	case '+', ':', '-', ',', '#', '_':
		return string(line), rest
	}
	n, err := strconv.Atoi(string(line[1:]))
	if err != nil {
		t.Fatalf("invalid RESP length: %q", line)
	}
	switch line[0] {
	case '$', '=':
		if n == -1 {
			return "nil", rest
		}
		if len(rest) < n+2 || string(rest[n:n+2]) != "\r\n" {
			t.Fatalf("unterminated bulk string: %q", b)
		}
		return string(rest[:n]), rest[n+2:]
	case '*', '~', '%':
		if n == -1 {
			return "nil", rest
		}
		open, end := "[", "]"
		switch line[0] {
		case '~':
			open, end = "<", ">"
		case '%':
			open, end = "{", "}"
			n *= 2
		}
		var parts []string
		for range n {
			var part string
			part, rest = Text(t, rest)
			parts = append(parts, part)
		}
		return open + strings.Join(parts, " ") + end, rest
	}
	t.Fatalf("unknown RESP type: %q", line)
	return "", nil
}
