package check

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
	"strconv"

	"github.com/stint-dev/stint/server/resp"
)

// This file finds the boundaries of RESP replies, so that replies can be forwarded without being decoded.

// ReplySize returns the length of the first reply in b, in RESP2 or RESP3, or len(b) if that is incomplete.
func ReplySize(b []byte) (size int) {
	for left := 1; left > 0; left-- {
		end := bytes.IndexByte(b[size:], '\n')
		if end < 2 {
			return len(b)
		}
		kind, text := b[size], b[size+1:size+end-1]
		size += end + 1
		switch kind {
		case '$', '=', '*', '~', '%':
		default:
			continue
		}
		switch n, _ := strconv.Atoi(string(text)); {
		case n < 0: // null
		case n > len(b)-size:
			return len(b)
		case kind == '$', kind == '=':
			size = min(size+n+2, len(b))
		case kind == '%':
			left += 2 * n
		default:
			left += n
		}
	}
	return size
}

// ErrReplyTooLarge is returned by ReadReply if a reply exceeds the maximum size.
var ErrReplyTooLarge = errors.New("a reply is too large")

// ReadReply reads one reply of at most maxBytes and appends it to dst. On error, dst is returned unchanged. It
// returns resp.ErrNoRedis for any input other than the RESP types that limiter commands use.
func ReadReply(dst []byte, r *bufio.Reader, maxBytes int) ([]byte, error) {
	out, end := dst, len(dst)+maxBytes
	for left := 1; left > 0; left-- {
		line, err := r.ReadSlice('\n')
		switch {
		case errors.Is(err, bufio.ErrBufferFull), err == nil && (len(line) < 3 || line[len(line)-2] != '\r'):
			return dst, resp.ErrNoRedis
		case err != nil:
			return dst, err
		case len(out)+len(line) > end:
			return dst, ErrReplyTooLarge
		}
		out = append(out, line...)
		kind := line[0]
		switch kind {
		case '+', '-', ':', '_', ',', '#':
			continue
		case '$', '=', '*', '~', '%':
		default:
			return dst, resp.ErrNoRedis
		}
		switch n, err := strconv.Atoi(string(line[1 : len(line)-2])); {
		case err != nil || n < -1:
			return dst, resp.ErrNoRedis
		case n == -1: // null
		case n > end-len(out)-2 && (n > 0 || kind == '$' || kind == '='):
			return dst, ErrReplyTooLarge
		case kind == '$', kind == '=':
			out = slices.Grow(out, n+2)[:len(out)+n+2]
			if _, err := io.ReadFull(r, out[len(out)-n-2:]); err != nil {
				return dst, err
			}
			if !bytes.HasSuffix(out, []byte("\r\n")) {
				return dst, resp.ErrNoRedis
			}
		case kind == '%':
			left += 2 * n
		default:
			left += n
		}
	}
	return out, nil
}
