package resp

import (
	"bufio"
	"errors"
	"io"
	"strconv"
	"strings"
)

// Limits of a reply, because any program may answer.
const (
	maxString = 512 << 20 // bytes, as in Redis
	maxDepth  = 32        // arrays within arrays
)

// ErrNoRedis means that the reply is not of the Redis protocol, or has a line longer than the reader's
// buffer.
var ErrNoRedis = errors.New("what answers does not speak the Redis protocol")

// Reply is a server's reply. Kind is the first byte of one of the protocol's types, one for each that matters
// to people: '$' a string, ':' a number, '-' an error, '_' nil, '*' an array, '%' a map, whose items are keys
// and values in turn.
type Reply struct {
	Kind  byte
	Text  string
	Items []Reply
}

// Read reads one reply of RESP2 or RESP3.
func Read(r *bufio.Reader) (Reply, error) { return readReply(r, 0) }

// readReply reads one value, which is within depth arrays.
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
	case ',', '(', '#': // a fraction, a large number, t or f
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
			_, text, _ = strings.Cut(text, ":") // after the format: txt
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

// readBytes returns n bytes, which are valid until the next read. Memory is taken for what arrives, not for what a
// length announces.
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
