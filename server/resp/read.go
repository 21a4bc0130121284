package resp

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
)

// Limits on a reply, because the peer may not be a well-behaved server.
const (
	maxString = 512 << 20  // bytes, as in Redis
	maxDepth  = 32         // nesting depth of arrays
	maxHeader = 1 + 19 + 2 // bytes of a line with a length; more digits could wrap around to a valid length
)

// ErrNoRedis means that the reply is not valid RESP, or has a line longer than the reader's buffer.
var ErrNoRedis = errors.New("the server does not speak the Redis protocol")

// ErrReplyTooLarge is returned by AppendReply if a reply exceeds the maximum size.
var ErrReplyTooLarge = errors.New("a reply is too large")

// Reply is a decoded server reply. Kind is a RESP type byte, with similar types merged: '$' string, ':' number, '-'
// error, '_' nil, '*' array, and '%' map, whose Items alternate between keys and values.
type Reply struct {
	Kind  byte
	Text  string
	Items []Reply
}

// readHeader reads the first line of a value, which is valid until the next read. n is the length of a bulk string
// or aggregate, or −1 for a null of RESP2.
func readHeader(r *bufio.Reader) (line []byte, n int64, err error) {
	line, err = r.ReadSlice('\n')
	switch {
	case err != nil && !errors.Is(err, bufio.ErrBufferFull):
		return nil, 0, err
	case err != nil, len(line) < 3, line[len(line)-2] != '\r':
		return nil, 0, ErrNoRedis
	}
	switch shapes[line[0]] {
	case shapeLine, shapeInteger:
		return line, 0, nil
	case shapeBulk, shapeAggregate:
		n, next := parseNumber(line, 1)
		hasDigits := line[len(line)-3]-'0' <= 9
		if next == len(line) && next <= maxHeader && hasDigits && n >= -1 {
			return line, n, nil
		}
	}
	return nil, 0, ErrNoRedis
}

// AppendReply reads one reply of at most maxBytes, and appends it to dst without decoding it. On error, dst is
// returned unchanged. A push message is ErrNoRedis, because it would be taken for the reply to a command.
func AppendReply(dst []byte, r *bufio.Reader, maxBytes int) ([]byte, error) {
	out, end := dst, len(dst)+maxBytes
	for left := int64(1); left > 0; left-- {
		line, n, err := readHeader(r)
		if err != nil {
			return dst, err
		}
		if len(out)+len(line) > end {
			return dst, ErrReplyTooLarge
		}
		kind := line[0]
		out = append(out, line...)
		switch shape := shapes[kind]; {
		case shape == shapeInteger, shape == shapeLine, n < 0:
		case kind == '>':
			return dst, ErrNoRedis
		case n > int64(end-len(out)-2) && (n > 0 || shape == shapeBulk):
			return dst, ErrReplyTooLarge
		case shape == shapeBulk:
			size := int(n) + 2
			out = slices.Grow(out, size)[:len(out)+size]
			if _, err := io.ReadFull(r, out[len(out)-size:]); err != nil {
				return dst, err
			}
			if !bytes.HasSuffix(out, []byte("\r\n")) {
				return dst, ErrNoRedis
			}
		default:
			left += countValues(kind, n)
		}
	}
	return out, nil
}

// Read reads and decodes one reply of RESP2 or RESP3.
func Read(r *bufio.Reader) (Reply, error) { return readReply(r, 0) }

// readReply reads one value at the given nesting depth.
func readReply(r *bufio.Reader, depth int) (Reply, error) {
	line, n, err := readHeader(r)
	if err != nil {
		return Reply{}, err
	}
	kind, text := line[0], line[1:len(line)-2]
	switch shape := shapes[kind]; {
	case kind == '+':
		return Reply{Kind: '$', Text: string(text)}, nil
	case kind == '-', kind == '_':
		return Reply{Kind: kind, Text: string(text)}, nil
	case shape == shapeInteger, shape == shapeLine: // also a double, big number or boolean
		return Reply{Kind: ':', Text: string(text)}, nil
	case n > maxString, depth > maxDepth:
		return Reply{}, ErrNoRedis
	case n < 0:
		return Reply{Kind: '_'}, nil
	case shape == shapeBulk:
		body, err := readBytes(r, int(n)+2)
		if err != nil {
			return Reply{}, err
		}
		text, ok := bytes.CutSuffix(body, []byte("\r\n"))
		if !ok {
			return Reply{}, ErrNoRedis
		}
		if kind == '=' {
			_, text, _ = bytes.Cut(text, []byte(":")) // strip the verbatim string's format prefix, such as "txt:"
		}
		return Reply{Kind: '$', Text: string(text)}, nil
	case kind != '%':
		kind = '*'
	}
	n = countValues(kind, n)
	all := Reply{Kind: kind}
	if n > 0 {
		all.Items = make([]Reply, 0, min(n, 16))
	}
	for range n {
		item, err := readReply(r, depth+1)
		if err != nil {
			return Reply{}, err
		}
		all.Items = append(all.Items, item)
	}
	return all, nil
}

// readBytes returns n bytes, which are valid until the next read. It allocates as data arrives, so a bogus length
// cannot cause a large allocation.
func readBytes(r *bufio.Reader, n int) ([]byte, error) {
	if n <= r.Buffered() {
		body, _ := r.Peek(n)
		_, err := r.Discard(n)
		return body, err
	}
	body, err := io.ReadAll(io.LimitReader(r, int64(n)))
	if err == nil && len(body) < n {
		err = io.ErrUnexpectedEOF
	}
	return body, err
}
