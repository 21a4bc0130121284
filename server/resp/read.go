package resp

import (
	"bufio"
	"errors"
	"io"
	"strconv"
	"strings"
)

// Limits on a reply, because the peer may not be a well-behaved server.
const (
	maxString = 512 << 20 // bytes, as in Redis
	maxDepth  = 32        // nesting depth of arrays
)

// ErrNoRedis means that the reply is not valid RESP, or has a line longer than the reader's buffer.
var ErrNoRedis = errors.New("the server does not speak the Redis protocol")

// Reply is a decoded server reply. Kind is a RESP type byte, with similar types merged: '$' string, ':' number, '-'
// error, '_' nil, '*' array, and '%' map, whose Items alternate between keys and values.
type Reply struct {
	Kind  byte
	Text  string
	Items []Reply
}

// Read reads one reply of RESP2 or RESP3.
func Read(r *bufio.Reader) (Reply, error) { return readReply(r, 0) }

// readReply reads one value at the given nesting depth.
func readReply(r *bufio.Reader, depth int) (Reply, error) {
	line, err := r.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		return Reply{}, ErrNoRedis
	} else if err != nil {
		return Reply{}, err
	}
	text, ok := strings.CutSuffix(string(line), "\r\n")
	if !ok || text == "" {
		return Reply{}, ErrNoRedis
	}
	kind, text := text[0], text[1:]
	switch kind {
	case '+':
		return Reply{Kind: '$', Text: text}, nil
	case '-', ':', '_':
		return Reply{Kind: kind, Text: text}, nil
	case ',', '(', '#': // double, big number, boolean
		return Reply{Kind: ':', Text: text}, nil
	}
	n, err := strconv.Atoi(text)
	switch {
	case err != nil || n < -1 || n > maxString || depth > maxDepth:
		return Reply{}, ErrNoRedis
	case n == -1:
		return Reply{Kind: '_'}, nil
	}
	switch kind {
	case '$', '=':
		body, err := readBytes(r, n+2)
		if err != nil {
			return Reply{}, err
		}
		text, ok := strings.CutSuffix(string(body), "\r\n")
		if !ok {
			return Reply{}, ErrNoRedis
		}
		if kind == '=' {
			_, text, _ = strings.Cut(text, ":") // strip the verbatim string's format prefix, such as "txt:"
		}
		return Reply{Kind: '$', Text: text}, nil
	case '*', '~', '>':
		kind = '*'
	case '%':
		n *= 2
	default:
		return Reply{}, ErrNoRedis
	}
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
