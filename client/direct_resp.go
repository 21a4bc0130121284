package client

import "bytes"

var crlf = []byte("\r\n")

// scanner reads the RESP2 reply to a direct call. After an error it returns zeros.
type scanner struct {
	rest []byte
	bad  bool
}

// number reads a line with an integer after the sign of its type.
func (s *scanner) number(kind byte) (n int64) {
	b, i, sign := s.rest, 1, int64(1)
	if len(b) > 1 && b[1] == '-' {
		i, sign = 2, -1
	}
	for ; i < len(b) && b[i]-'0' <= 9; i++ {
		n = n*10 + int64(b[i]-'0')
	}
	if len(b) < i+2 || b[0] != kind || b[i] != '\r' {
		s.rest, s.bad = nil, true
		return 0
	}
	s.rest = b[i+2:]
	return sign * n
}

// text reads a string, or returns nil for null.
func (s *scanner) text() (text []byte) {
	if len(s.rest) > 0 && s.rest[0] == '+' {
		text, s.rest, _ = bytes.Cut(s.rest[1:], crlf)
		return text
	}
	switch n := s.number('$'); {
	case n < 0:
	case n > int64(len(s.rest)-2):
		s.rest, s.bad = nil, true
	default:
		text, s.rest = s.rest[:n], s.rest[n+2:]
	}
	return text
}

// value reads anything, with arrays up to depth deep.
func (s *scanner) value(depth int) any {
	switch {
	case len(s.rest) > 0 && s.rest[0] == ':':
		return s.number(':')
	case len(s.rest) > 0 && s.rest[0] == '*' && depth > 0:
		var list []any
		for n := s.number('*'); n > 0 && !s.bad; n-- {
			list = append(list, s.value(depth-1))
		}
		return list
	}
	if text := s.text(); text != nil {
		return string(text)
	}
	return nil
}

// decode returns a reply in the types of go-redis, or nil if it is malformed.
func decode(reply []byte) any {
	s := scanner{rest: reply}
	if v := s.value(8); !s.bad {
		return v
	}
	return nil
}

// scan is read without the allocations of decode.
func (q *question) scan(reply []byte) (Result, error) {
	s := scanner{rest: reply}
	var n [5]int64
	left := s.number('*') - 5
	for i := range n {
		n[i] = s.number(':')
	}
	var reason, lease string
	if q.policy != "" {
		reason, left = reasonOf(s.text()), left-1
	}
	if left > 0 {
		lease = string(s.text())
	}
	if s.bad || left < 0 {
		return Result{}, errReply
	}
	return q.decision(&n, reason, lease), nil
}

var reasons = []string{"ok", "quota", "exempt", "reduced", "banned", "blocked", "shadow", "repeat", reasonAddress}

func reasonOf(text []byte) string {
	for _, known := range reasons {
		if string(text) == known {
			return known
		}
	}
	return string(text)
}
