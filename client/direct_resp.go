package client

import "bytes"

var crlf = []byte("\r\n")

// respScanner reads the RESP2 reply to a direct call. After an error it returns zeros.
type respScanner struct {
	rest []byte
	bad  bool
}

// readInt reads a line such as ":42" or "*3", and returns its integer. kind is the expected RESP type byte.
func (s *respScanner) readInt(kind byte) (n int64) {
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

// readString reads a string, or returns nil for null.
func (s *respScanner) readString() (text []byte) {
	if len(s.rest) > 0 && s.rest[0] == '+' {
		text, s.rest, _ = bytes.Cut(s.rest[1:], crlf)
		return text
	}
	switch n := s.readInt('$'); {
	case n < 0:
	case n > int64(len(s.rest)-2):
		s.rest, s.bad = nil, true
	default:
		text, s.rest = s.rest[:n], s.rest[n+2:]
	}
	return text
}

// readValue reads a value of any type. Arrays may be nested up to depth levels.
func (s *respScanner) readValue(depth int) any {
	switch {
	case len(s.rest) > 0 && s.rest[0] == ':':
		return s.readInt(':')
	case len(s.rest) > 0 && s.rest[0] == '*' && depth > 0:
		var list []any
		for n := s.readInt('*'); n > 0 && !s.bad; n-- {
			list = append(list, s.readValue(depth-1))
		}
		return list
	}
	if text := s.readString(); text != nil {
		return string(text)
	}
	return nil
}

// decodeRESP decodes a reply into the types that go-redis uses. It returns nil if the reply is malformed.
func decodeRESP(reply []byte) any {
	s := respScanner{rest: reply}
	if v := s.readValue(8); !s.bad {
		return v
	}
	return nil
}

// parseRawReply is like parseReply, but reads RESP2 bytes directly, to avoid the allocations of decodeRESP.
func (q *checkParams) parseRawReply(reply []byte) (Result, error) {
	s := respScanner{rest: reply}
	var n [5]int64
	left := s.readInt('*') - 5
	for i := range n {
		n[i] = s.readInt(':')
	}
	var reason, lease string
	if q.policy != "" {
		reason, left = internReason(s.readString()), left-1
	}
	if left > 0 {
		lease = string(s.readString())
	}
	if s.bad || left < 0 {
		return Result{}, errUnexpectedReply
	}
	return q.newServerResult(&n, reason, lease), nil
}

var reasons = []string{"ok", "quota", "exempt", "reduced", "banned", "blocked", "shadow", "repeat", reasonAddress}

func internReason(text []byte) string {
	for _, known := range reasons {
		if string(text) == known {
			return known
		}
	}
	return string(text)
}
